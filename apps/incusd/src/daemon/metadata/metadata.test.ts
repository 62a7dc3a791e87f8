import { expect, test } from '@jest/globals';
import { typeAccepted } from '@incus/api/values/key-text.js';
import * as is from '@incus/api/values/value-checks.js';
import { configurationMetadata } from './config-metadata.js';
import { UNITS } from './key-forms.js';
import { LABELS } from './key-labels.js';

const { configs } = configurationMetadata();

/** By entity, whatever the group. */
const keysOf = (entity: string): Record<string, unknown> =>
  Object.assign({}, ...Object.values(configs[entity] ?? {}).flatMap(({ keys }) => keys)) as Record<string, unknown>;

test('a key is described in the form of the contract', () => {
  expect(configs['server']?.['core']?.keys).toContainEqual({
    'core.shutdown_timeout': {
      scope: 'global',
      type: 'integer',
      defaultdesc: '`5`',
      shortdesc: expect.stringMatching(/\.$/),
      longdesc: '',
      x_label: 'Wait for operations',
      x_unit: 'minutes',
    },
  });
  expect(keysOf('instance')['security.privileged']).toMatchObject({
    type: 'bool',
    liveupdate: 'no',
    condition: 'container',
    defaultdesc: '`false`',
  });
  expect(keysOf('instance')['security.nesting']).toMatchObject({ type: 'bool', liveupdate: 'yes' });
  expect(keysOf('instance')['security.nesting']).not.toHaveProperty('condition');
  expect(keysOf('network_bridge')).toHaveProperty(['tunnel.NAME.protocol']);
  expect(keysOf('devices')).toHaveProperty(['hwaddr']);
});

const described = Object.values(configs).flatMap((groups) =>
  Object.values(groups).flatMap(({ keys }) => keys.flatMap((key) => Object.entries(key))),
);

test('every key that people set has a label, and the tables of forms name only keys', () => {
  const isExempt = (name: string): boolean => /\*|[A-Z]{4}|^volatile\.|^limits\.kernel\./.test(name);
  expect(described.filter(([name, key]) => key.x_label === undefined && !isExempt(name)).map(([name]) => name)).toEqual([]);
  const names = new Set(described.map(([name]) => name));
  expect(Object.keys({ ...LABELS, ...UNITS }).filter((name) => !names.has(name))).toEqual([]);
});

test.each([
  ['instance', 'limits.memory', { x_unit: 'bytes' }],
  ['instance', 'boot.host_shutdown_action', { x_choices: ['stop', 'force-stop', 'stateful-stop'] }],
  ['instance', 'snapshots.schedule', { x_format: 'schedule' }],
  ['instance', 'snapshots.expiry', { x_format: 'expiry' }],
  ['instance', 'user.notes', { x_format: 'text' }],
  ['devices', 'size', { x_unit: 'bytes' }],
  ['storage_zfs', 'volume.size', { x_label: 'Volumes: Size', x_unit: 'bytes' }],
  ['network_bridge', 'security.acls', { x_reference: { kind: 'acl', list: true } }],
])('a form learns what %s %s takes', (entity, key, form) => {
  expect(keysOf(entity)[key]).toMatchObject(form);
});

test('every key has one sentence', () => {
  expect(described.length).toBeGreaterThan(300);
  expect(described.filter(([, { shortdesc }]) => !/^\S.*[^.]\.$/.test(shortdesc)).map(([name]) => name)).toEqual([]);
});

test.each([
  ['server', 'core.debug_address'],
  ['instance', 'security.sev'],
  ['devices', 'acceleration'],
  ['network_physical', 'volatile.last_state.mtu'],
])('what is not built is not shown: %s %s', (entity, key) => {
  expect(keysOf(entity)).not.toHaveProperty([key]);
});

test.each([
  [is.optional(is.isBool), 'bool'],
  [is.optional(is.isInt64), 'integer'],
  [is.inRange(1, 4094), 'integer'],
  [is.isPriority, 'integer'],
  [is.isSize, 'string'],
  [is.isCpuSet, 'string'],
  [is.optional(is.either(is.isBool, is.isSize)), 'string'],
  [is.oneOf('hard', 'soft'), 'string'],
  [is.anything, 'string'],
])('the type of a value is found by trying (%#)', (check, type) => {
  expect(typeAccepted(check)).toBe(type);
});
