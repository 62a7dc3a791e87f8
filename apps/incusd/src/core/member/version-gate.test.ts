import { expect, test } from '@jest/globals';
import type { NewerLists } from './newer-features.js';
import { VersionGate } from './version-gate.js';

const NEWER: NewerLists<'widgets'> = {
  settings: [
    [({ config }) => Object.keys(config).filter((name) => name.includes('widget')), 27],
    [({ devices }) => Object.keys(devices).flatMap((name) => (devices[name]?.['type'] === 'disk' ? [`widget of disk "${name}"`] : [])), 27],
  ],
  features: { widgets: 27 },
  calls: { cpus: 27 },
};

const gate = (applied: number, ...declared: readonly number[]): VersionGate<'widgets'> =>
  new VersionGate(
    NEWER,
    () => applied,
    () => declared.map((schema, at) => ({ name: `m${at + 2}`, schema })),
  );

test.each(['limits.widgets', 'widget.size'])('%s is refused until the schema step is applied, with the members that block it', (name) => {
  const after = { [name]: 'set' };
  expect(() => gate(26, 26, 27, 26).requireSettings({}, after)).toThrow(
    `Cannot set ${name}: it needs version 0.6.0, and members "m2", "m4" run an older one`,
  );
  expect(() => gate(26, 27, 26).requireSettings({}, after)).toThrow('member "m3" runs an older one');
  expect(() => gate(26, 27, 27).requireSettings({}, after)).toThrow('Run "incus cluster upgrade --finalize" first');
  expect(() => gate(27, 27).requireSettings({}, after)).not.toThrow();
  expect(() => gate(26, 26).requireSettings(after, { ...after, 'user.a': '1' })).not.toThrow();
});

test('an option is gated for each disk that gets it, but not for a NIC', () => {
  const add = (type: string, applied: number) => () => {
    const before = { one: { type, widget: 'a' } };
    gate(applied, applied).requireSettings({}, {}, { before, after: { one: { type, widget: 'b' }, two: before.one } });
  };
  expect(add('disk', 26)).toThrow('Cannot set widget of disk "two"');
  expect(add('disk', 27)).not.toThrow();
  expect(add('nic', 26)).not.toThrow();
});

test('a newer call goes to upgraded members before the step, and names a member that lacks it', () => {
  expect(gate(26).answers({ name: 'new', schema: 27 }, 'cpus')).toBe(true);
  expect(gate(26).answers({ name: 'old', schema: 26 }, 'converge')).toBe(true);
  expect(() => gate(26).requireCall({ name: 'old', schema: 26 }, 'cpus')).toThrow('Member "old" runs version 0.5.0. Upgrade it to 0.6.0');
});

test('a feature of the cluster needs the schema step, and a feature of one member only its upgrade', () => {
  expect([gate(26, 27).has('widgets'), gate(27, 27).has('widgets')]).toEqual([false, true]);
  expect(() => gate(26, 26).require('widgets', 'add a widget')).toThrow('Cannot add a widget: it needs version 0.6.0');
  expect(() => gate(27, 27).require('widgets', 'add a widget')).not.toThrow();
  expect([26, 27].map((schema) => gate(26, schema).hasOn({ name: 'm2', schema }, 'widgets'))).toEqual([false, true]);
});
