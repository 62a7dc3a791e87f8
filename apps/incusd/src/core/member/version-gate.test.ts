import { expect, test } from '@jest/globals';
import { VersionGate } from './version-gate.js';

const gate = (applied: number, ...declared: readonly number[]): VersionGate =>
  new VersionGate(
    () => applied,
    () => declared.map((schema, at) => ({ name: `m${at + 2}`, schema })),
  );

test('a later step of the same release is named by its schema', () => {
  expect(() => gate(19, 19).require('browserLogins', 'log in')).toThrow('it needs version 0.2.0 with schema 20, and member "m2" runs');
  expect(() => gate(20, 20).require('browserLogins', 'log in')).not.toThrow();
});

test.each([
  'authorization.scriptlet',
  'restricted.images.servers',
  'restricted.storage-pools.access',
  'restricted.virtual-machines.nesting',
  'operations.retention',
  'raw.apparmor',
  'oidc.accept_id_tokens',
  'volatile.eth0.bus',
  'instances.vm.cpu.aarch64.flags',
])('%s is refused until the schema step is applied, with the members that block it', (key) => {
  const after = { [key]: 'set' };
  expect(() => gate(18, 18, 19, 18).requireSettings({}, after)).toThrow(
    `Cannot set ${key}: it needs version 0.2.0, and members "m2", "m4" run an older one`,
  );
  expect(() => gate(18, 19, 18).requireSettings({}, after)).toThrow('member "m3" runs an older one');
  expect(() => gate(18, 19, 19).requireSettings({}, after)).toThrow('Run "incus cluster upgrade --finalize" first');
  expect(() => gate(19, 19).requireSettings({}, after)).not.toThrow();
  expect(() => gate(18, 18).requireSettings(after, { ...after, 'user.a': '1' })).not.toThrow();
});

test('limits.cpu is gated only for its first topology', () => {
  const change = (before: string, after: string) => () => gate(18, 18).requireSettings({ 'limits.cpu': before }, { 'limits.cpu': after });
  expect(change('2', 'cores=2')).toThrow('Cannot set a CPU topology in limits.cpu');
  expect(change('cores=2', 'cores=4')).not.toThrow();
  expect(change('', '0-3')).not.toThrow();
});

test.each([
  ['image.vm_hardware', 'lxd', 'incus-ts-1'],
  ['logging.a.target.address', 'tls://logs', 'tcp://logs'],
  ['logging.a.target.address', 'tcp6://logs', 'udp6://logs'],
  ['logging.a.target.facility', 'local3', 'auth'],
])('%s=%s is gated, and %s is not', (key, newer, known) => {
  const before = { 'logging.a.target.type': 'syslog', 'logging.a.target.address': 'logs', 'volatile.a.last_state.usb.bus': '1' };
  expect(() => gate(18, 18).requireSettings({}, { ...before, [key]: newer })).toThrow('it needs version 0.2.0');
  expect(() => gate(18, 18).requireSettings({}, { ...before, [key]: known })).not.toThrow();
});

test.each(['192.0.2.0/24', '@db:5432'])('the egress entry %s is gated, and a name is not', (entry) => {
  const allow = (list: string) => () => gate(25, 25).requireSettings({ 'egress.allow': 'a.test' }, { 'egress.allow': list });
  expect(allow(`a.test,${entry}`)).toThrow('Cannot set an address or an instance in egress.allow');
  expect(allow('a.test,b.test')).not.toThrow();
});

test.each(['attached', 'wwn'])('%s is gated for each disk that gets it, but not for a NIC', (option) => {
  const add = (type: string, applied: number) => () => {
    const before = { one: { type, [option]: 'a' } };
    gate(applied, applied).requireSettings({}, {}, { before, after: { one: { type, [option]: 'b' }, two: before.one } });
  };
  expect(add('disk', 18)).toThrow(`Cannot set ${option} of disk "two"`);
  expect(add('disk', 19)).not.toThrow();
  expect(add('nic', 18)).not.toThrow();
});

test('a newer call goes to upgraded members before the step, and names a member that lacks it', () => {
  expect(gate(18).answers({ name: 'new', schema: 19 }, 'cpus')).toBe(true);
  expect(gate(18).answers({ name: 'old', schema: 18 }, 'converge')).toBe(true);
  expect(() => gate(18).requireCall({ name: 'old', schema: 18 }, 'cpus')).toThrow('Member "old" runs version 0.1.0. Upgrade it to 0.2.0');
});

test('a witness needs the whole cluster to be upgraded, the history of operations only its own member', () => {
  expect(() => gate(18, 18).require('witness', 'add a witness')).toThrow('Cannot add a witness: it needs version 0.2.0');
  expect([18, 19].map((schema) => gate(18, schema).hasOn({ name: 'm2', schema }, 'operationHistory'))).toEqual([false, true]);
});
