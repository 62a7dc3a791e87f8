import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { GUARDED_VOLUME_RULES } from '@incus/api/values/volume-guards.js';
import { checkConfigHostAccess, checkDeviceHostAccess, checkVolumeHostAccess } from '@incus/api/projects/project-host-access.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { configurationMetadata } from '../daemon/metadata/config-metadata.js';
import { PROJECT_CONFIG_CHECKS } from './project-config.js';

const LOW_LEVEL = 'restricted.containers.lowlevel';
const project = (allowed = 'restricted.backups') => ({ name: 'p', config: { restricted: 'true', [allowed]: 'allow' } });

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test.each([
  ['limits.kernel.rtprio', '0:99', '0', LOW_LEVEL],
  ['limits.kernel.nice', '21', '20', LOW_LEVEL],
  ['limits.kernel.memlock', 'unlimited', '65536', LOW_LEVEL],
  ['limits.kernel.core', 'unlimited', '0', LOW_LEVEL],
  ['limits.memory.enforce', 'soft', 'hard', LOW_LEVEL],
  ['security.syscalls.deny_default', 'false', 'true', LOW_LEVEL],
  ['security.syscalls.blacklist_default', 'no', 'yes', LOW_LEVEL],
  ['security.syscalls.allow', 'init_module', '', LOW_LEVEL],
  ['security.syscalls.deny', 'mount\ninit_module allow', 'mount\nkeyctl errno 38', LOW_LEVEL],
  ['nvidia.runtime', 'true', 'false', 'restricted.devices.gpu'],
])('%s=%j needs a permission, unless it is stored', (key, value, harmless, allowed) => {
  const check =
    (given: string, permission?: string, before: ConfigMap = {}) =>
    (): void =>
      checkConfigHostAccess(project(permission), { kind: 'container', name: 'c', config: { [key]: given } }, before);
  expect(check(value)).toThrow(`${allowed}=allow`);
  for (const accepted of [check(harmless), check(value, allowed), check(value, undefined, { [key]: value })])
    expect(accepted).not.toThrow();
});

test.each<[ConfigMap, string]>([
  [{ type: 'nic', network: 'br', vlan: '7' }, 'restricted.devices.nic'],
  [{ type: 'nic', network: 'br', 'vlan.tagged': '7' }, 'restricted.devices.nic'],
  [{ type: 'disk', pool: 'a', source: 'v', path: '/v', 'raw.mount.options': 'noatime,idmap=/proc/1/ns/user' }, 'restricted.devices.disk'],
  [{ type: 'disk', pool: 'a', path: '/', 'initial.zfs.delegate': 'true' }, LOW_LEVEL],
])('the device %j needs %s, unless it is stored', (device, allowed) => {
  const surroundings = { poolConfig: () => ({}), routedOn: (network: string) => network };
  const check =
    (permission?: string, before: ConfigMap = {}) =>
    (): void =>
      checkDeviceHostAccess(project(permission), { kind: 'container', name: 'c', devices: { d: device } }, { d: before }, surroundings);
  expect(check()).toThrow(`${allowed}=allow`);
  for (const accepted of [check(allowed), check(undefined, device)]) expect(accepted).not.toThrow();
});

test('a guarded key of a volume is declared where the database enforces it', () => {
  const rules = [...STORAGE_DRIVERS.values()].flatMap(({ volumeKeys }) => Object.entries(volumeKeys.rules));
  expect(new Set(rules.flatMap(([key, { guard }]) => (guard === undefined ? [] : key)))).toEqual(
    new Set(Object.keys(GUARDED_VOLUME_RULES)),
  );
  expect(() => checkVolumeHostAccess(project(), { 'zfs.delegate': 'true' }, {}, () => ({}))).toThrow(LOW_LEVEL);
});

test('every guard names keys that projects have', () => {
  const keys = Object.values(configurationMetadata().configs).flatMap((groups) => Object.values(groups).flatMap((group) => group.keys));
  const named = keys.flatMap((key) => Object.values(key).flatMap(({ x_restricted: by = [] }) => by));
  expect(named).toContain(LOW_LEVEL);
  expect(named.filter((name) => !Object.hasOwn(PROJECT_CONFIG_CHECKS, name))).toEqual([]);
});

test('an instance that has such a key from before can be started, edited, snapshotted and renamed, and blocks no other', async () => {
  const [at, config] = [(path = ''): string => `/1.0/instances${path}?project=old`, { 'limits.kernel.rtprio': '99' }];
  const errorOf = async (method: 'POST' | 'PUT' | 'PATCH', path: string, body: object): Promise<string> => {
    const answer = await slice.ask(method, path, body);
    return answer.status === 202 ? slice.outcome(answer) : answer.error;
  };
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  await slice.ok('PUT', '/1.0/profiles/default?project=old', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  expect(await errorOf('POST', at(), { name: 'c', source: { type: 'none' }, config })).toBe('');
  await slice.ok('PATCH', '/1.0/projects/old', {
    config: { 'features.profiles': 'true', restricted: 'true', 'restricted.snapshots': 'allow' },
  });
  expect([
    await errorOf('PATCH', at('/c'), { config: { 'user.note': 'edited' } }),
    await errorOf('POST', at('/c/snapshots'), { name: 's' }),
    await errorOf('PUT', at('/c'), { restore: 's' }),
    await errorOf('POST', at('/c'), { name: 'd' }),
    await errorOf('PUT', at('/d/state'), { action: 'start' }),
    await errorOf('POST', at(), { name: 'other', source: { type: 'none' } }),
  ]).toEqual(['', '', '', '', '', '']);
  expect(await errorOf('PATCH', at('/other'), { config })).toContain(LOW_LEVEL);
});
