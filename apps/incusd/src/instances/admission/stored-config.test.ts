import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { SHORT_DOCUMENT_MAX } from '@incus/drivers/documents/read-document.js';
import { type Project, World } from '../../../../../test/fixtures/admission/world.js';
import { DescriptionKeeper } from '../exports/description-keeper.js';

/** Values that an earlier version stored and this version would refuse must not block any operation on their object. */

let world: World;
beforeAll(async () => {
  world = await World.start();
});
afterAll(() => world.slice.dispose());

const COLOURED = '#cloud-config\nfinal_message: \u001b[1;32mWelcome\n';
const STORED: Readonly<Record<string, { readonly config?: ConfigMap; readonly option?: ConfigMap; readonly refusal: string }>> = {
  'a colour code in cloud-init': { config: { 'cloud-init.user-data': COLOURED }, refusal: 'yaml:' },
  'a colour code in a long document': {
    config: { 'cloud-init.vendor-data': `${COLOURED}#${'x'.repeat(SHORT_DOCUMENT_MAX)}` },
    refusal: 'yaml:',
  },
  'the broadcast address on a NIC': { option: { 'ipv4.address': '10.9.255.255' }, refusal: 'reaches no instance' },
};

/** Writes `value` wherever `placeholder` is stored, as an earlier version would have. */
const replaceStored = (table: string, placeholder: string, value: string): Promise<unknown> =>
  world.slice.store.transaction(async (tx) => tx.run(`UPDATE ${table} SET value = ? WHERE value = ?`, value, placeholder));

const PLACEHOLDER = '10.9.200.9';
const held = (values: ConfigMap): ConfigMap => Object.fromEntries(Object.keys(values).map((key) => [key, PLACEHOLDER]));
const partsOf = (config: ConfigMap, option: ConfigMap) => ({ config, devices: { n: { type: 'nic', network: 'br', ...option } } });

async function recover({ name }: Project): Promise<string> {
  await world.slice.get(DescriptionKeeper).settled();
  for (const table of ['instances', 'storage_volumes']) {
    const query = `PRAGMA foreign_keys=ON; DELETE FROM ${table} WHERE project_id = (SELECT id FROM projects WHERE name = '${name}')`;
    await world.slice.ok('POST', '/internal/sql', { database: 'global', query });
  }
  return (await world.slice.ask('POST', '/internal/recover/import', { pools: [{ name: 'pool' }, { name: 'other' }] })).error;
}

test.each(Object.entries(STORED))('%s blocks no operation on its instance', async (_what, { config = {}, option = {}, refusal }) => {
  const [home, away] = [await world.project(), await world.project()];
  const post = (name: string, parts: object): Promise<string> =>
    home.attempt('POST', 'instances', { name, source: { type: 'none' }, ...parts });
  expect(await post('new', partsOf(config, option))).toContain(refusal);
  expect(await post('c', partsOf(held(config), held(option)))).toBe('');
  for (const value of Object.values(config)) await replaceStored('instances_config', PLACEHOLDER, value);
  for (const value of Object.values(option)) await replaceStored('instances_devices_config', PLACEHOLDER, value);
  const backup = (): Buffer => readFileSync(join(world.slice.dir, 'backups', 'instances', `${home.name}_c`, 'b'));
  const ways: Readonly<Record<string, () => Promise<string>>> = {
    'another key': () => home.attempt('PATCH', 'instances/c', { config: { 'limits.cpu': '1' } }),
    'another device': () => home.attempt('PATCH', 'instances/c', { devices: { other: { type: 'none' } } }),
    edit: async () => home.attempt('PUT', 'instances/c', await home.get('instances/c')),
    profile: () => home.attempt('PATCH', 'profiles/default', { config: { 'user.a': '1' }, devices: { more: { type: 'none' } } }),
    start: () => home.attempt('PUT', 'instances/c/state', { action: 'start' }),
    stop: () => home.attempt('PUT', 'instances/c/state', { action: 'stop', force: true }),
    snapshot: () => home.attempt('POST', 'instances/c/snapshots', { name: 's' }),
    export: () => home.attempt('POST', 'instances/c/backups', { name: 'b', compression_algorithm: 'none' }),
    import: () => away.attempt('POST', 'instances', backup(), { 'content-type': 'application/octet-stream' }),
    restore: () => home.attempt('PUT', 'instances/c', { restore: 's' }),
    copy: () => post('copy', { source: { type: 'copy', source: 'c' }, ...partsOf(config, option) }),
    'copy of a snapshot': () => post('old', { source: { type: 'copy', source: 'c/s' }, ...partsOf(config, option) }),
    rebuild: () => home.attempt('POST', 'instances/old/rebuild', { source: { type: 'none' } }),
    move: () => home.attempt('POST', 'instances/copy', { migration: true, pool: 'other', project: away.name }),
    recover: () => recover(home),
  };
  const refused: string[] = [];
  for (const [way, attempt] of Object.entries(ways)) refused.push(...[await attempt()].filter(Boolean).map((error) => `${way}: ${error}`));
  expect(refused).toEqual([]);
  for (const project of [home, away]) expect(await project.get<Instance>('instances/c')).toMatchObject(partsOf(config, option));
});

test.each<[string, object, string, string]>([
  [
    'a long invalid document',
    { config: { 'cloud-init.user-data': PLACEHOLDER } },
    'profiles_config',
    COLOURED.padEnd(SHORT_DOCUMENT_MAX * 2),
  ],
  ['an unsupported key', { config: { 'security.sev.policy.es': 'off' } }, 'profiles_config', 'true'],
  [
    'an invalid disk limit',
    { devices: { d: { type: 'disk', path: '/d', source: '/', 'limits.max': '7MiB' } } },
    'profiles_devices_config',
    'fast',
  ],
])('%s does not block a change of its profile, and is refused in a new one', async (_what, parts, table, value) => {
  const project = await world.project();
  await project.must('POST', 'profiles', { name: 'old', ...parts });
  for (const placeholder of [PLACEHOLDER, 'off', '7MiB']) await replaceStored(table, placeholder, value);
  expect(await project.attempt('PATCH', 'profiles/old', { config: { 'user.a': '1' } })).toBe('');
  expect(await project.attempt('POST', 'profiles', { ...(await project.get<object>('profiles/old')), name: 'new' })).not.toBe('');
});

test.each([
  ['', 'config', 'core.https_trusted_proxy', '192.0.2.77'],
  ['/projects/default', 'projects_config', 'restricted.images.servers', 'images.example.org'],
  ['/storage-pools/pool', 'storage_pools_config', 'volume.snapshots.expiry', '77d'],
  ['/storage-pools/other/volumes/custom/v', 'storage_volumes_config', 'initial.mode', '0707'],
])('an invalid value in /1.0%s blocks no other change, and cannot become another invalid one', async (path, table, key, valid) => {
  const { slice } = world;
  if (key === 'initial.mode') await slice.ok('POST', '/1.0/storage-pools/other/volumes/custom', { name: 'v' });
  const put = async (changes: ConfigMap): Promise<string> => {
    const { config } = await slice.ok<{ config: ConfigMap }>('GET', `/1.0${path}`);
    return world.result(slice.ask('PUT', `/1.0${path}`, { config: { ...config, ...changes } }));
  };
  expect(await put({ [key]: valid })).toBe('');
  await replaceStored(table, valid, 'not/valid');
  expect(await put({ 'user.a': '1' })).toBe('');
  expect(await put({ [key]: 'still/invalid' })).toContain(key);
  expect(await put({ [key]: '' })).toBe('');
});
