import { renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { type Project, ROOT, World } from '../../../../test/fixtures/admission/world.js';
import { DescriptionKeeper } from '../instances/exports/description-keeper.js';

/** What admission does beside the matrix: values that earlier versions stored, and changes that are judged together. */

let world: World;
beforeAll(async () => {
  world = await World.start();
});
afterAll(() => world.slice.dispose());

const VOLUMES = 'storage-pools/pool/volumes/custom';
const DISK = { d: { type: 'disk', pool: 'pool', source: 'disk' } };
const VM = { type: 'virtual-machine' };
const create = (project: Project, name: string, more: object = {}): Promise<void> =>
  project.must('POST', 'instances', { name, source: { type: 'none' }, ...more });
const sql = (query: string): Promise<never> =>
  world.slice.ok('POST', '/internal/sql', { database: 'global', query: `PRAGMA foreign_keys=ON; ${query}` });
const inProject = ({ name }: Project): string => `project_id = (SELECT id FROM projects WHERE name = '${name}')`;
const setStored = (project: Project, instance: string, key: string, value: string): Promise<never> =>
  sql(
    `UPDATE instances_config SET value = '${value}' WHERE key = '${key}'
     AND instance_id = (SELECT id FROM instances WHERE name = '${instance}' AND ${inProject(project)})`,
  );

/** Two VMs with one block volume that is shared. */
async function sharing(): Promise<Project> {
  const project = await world.project();
  await project.must('POST', VOLUMES, { name: 'disk', content_type: 'block', config: { size: '8MiB', 'security.shared': 'true' } });
  for (const name of ['a', 'b']) await create(project, name, { ...VM, devices: DISK });
  return project;
}

test('security.shared cannot be unset while two VMs have the volume', async () => {
  const project = await sharing();
  const unshare = (): Promise<string> => project.attempt('PUT', `${VOLUMES}/disk`, { config: { size: '8MiB' } });
  expect(await unshare()).toContain('needs security.shared=true while 2 instances use it');
  await project.must('DELETE', 'instances/b');
  expect(await unshare()).toBe('');
});

test('a profile cannot give an unshared block volume, or one address, to two instances', async () => {
  const project = await world.project();
  await project.must('POST', VOLUMES, { name: 'disk', content_type: 'block', config: { size: '8MiB' } });
  for (const name of ['a', 'b']) await create(project, name, VM);
  const add = (devices: object): Promise<string> => project.attempt('PATCH', 'profiles/default', { devices });
  const nic = { n: { type: 'nic', network: 'br', 'ipv4.address': '10.9.200.7' } };
  expect([await add(DISK), await add(nic)]).toEqual([expect.stringContaining('un-shared'), expect.stringContaining('already defined')]);
  await project.must('DELETE', 'instances/b');
  expect([await add(DISK), await add(nic)]).toEqual(['', '']);
});

test('two VMs that an earlier version gave one unshared volume can be changed, and run one at a time', async () => {
  const project = await sharing();
  await sql("DELETE FROM storage_volumes_config WHERE key = 'security.shared'");
  const state = (name: string, action: string): Promise<string> =>
    project.attempt('PUT', `instances/${name}/state`, { action, force: true });
  expect(await project.attempt('PATCH', 'instances/b', { config: { 'user.a': '1' } })).toBe('');
  expect(await project.attempt('PATCH', `${VOLUMES}/disk`, { config: { 'user.a': '1' } })).toBe('');
  expect([await state('b', 'start'), await state('a', 'start')]).toEqual(['', expect.stringContaining('in use by instance "b"')]);
  expect([await state('b', 'stop'), await state('a', 'start')]).toEqual(['', '']);
});

test('a new block volume cannot take the name that two VMs still have in a device', async () => {
  const project = await sharing();
  // Earlier versions let a volume leave its users behind.
  await sql(`UPDATE storage_volumes SET name = 'gone' WHERE name = 'disk' AND ${inProject(project)}`);
  const custom = join(world.slice.dir, 'storage-pools', 'pool', 'custom');
  renameSync(join(custom, `${project.name}_disk`), join(custom, `${project.name}_gone`));
  const post = { name: 'disk', content_type: 'block', config: { size: '8MiB' } };
  expect(await project.attempt('POST', VOLUMES, post)).toContain('2 instances use it');
  await project.must('POST', VOLUMES, { ...post, name: 'spare' });
  expect(await project.attempt('POST', `${VOLUMES}/spare`, { name: 'disk' })).toContain('2 instances use it');
});

test('recovery marks a block volume as shared when two recovered VMs have it', async () => {
  const project = await sharing();
  await world.slice.get(DescriptionKeeper).settled();
  for (const table of ['instances', 'storage_volumes']) await sql(`DELETE FROM ${table} WHERE ${inProject(project)}`);
  await world.slice.ok('POST', '/internal/recover/import', { pools: [{ name: 'pool' }] });
  expect(await project.get<StorageVolume>(`${VOLUMES}/disk`)).toMatchObject({
    config: { 'security.shared': 'true' },
    used_by: { length: 2 },
  });
});

test('a stored negative limit makes no room, and its project stays usable', async () => {
  const project = await world.project();
  for (const name of ['a', 'b']) await create(project, name, { config: { 'limits.processes': '10' } });
  await project.setRules({ 'limits.processes': '100' });
  await setStored(project, 'a', 'limits.processes', '-1000');
  await setStored(project, 'b', 'limits.processes', '1000');
  const set = (name: string, config: object): Promise<string> => project.attempt('PATCH', `instances/${name}`, { config });
  expect([await set('a', { 'user.a': '1' }), await set('b', { 'limits.processes': '500' })]).toEqual(['', '']);
  expect(await set('b', { 'limits.processes': '501' })).toContain('Reached maximum aggregate value');
});

test('a stored route of a profile stays usable for new instances, but no route can be added', async () => {
  const project = await world.project();
  const routed = (routes: string): object => ({ devices: { n: { type: 'nic', network: 'br', 'ipv4.routes': routes } } });
  await project.must('PATCH', 'profiles/default', routed('192.0.2.0/25'));
  await project.setRules({ restricted: 'true' });
  await create(project, 'a');
  expect(await project.attempt('PATCH', 'profiles/default', routed('192.0.2.0/25,192.0.2.128/25'))).toContain(
    '"192.0.2.128/25" not allowed',
  );
});

test('an empty value does not hide the value of a profile from a limit', async () => {
  const project = await world.project();
  await project.must('PATCH', 'profiles/default', { config: { 'limits.cpu': '8' } });
  await project.setRules({ 'limits.cpu': '2' });
  expect(await project.attempt('POST', 'instances', { name: 'a', source: { type: 'none' }, config: { 'limits.cpu': '' } })).not.toBe('');
});

test('a block volume does not grow when the limit of its project refuses the new size', async () => {
  const project = await world.project();
  await project.must('POST', VOLUMES, { name: 'disk', content_type: 'block', config: { size: '8MiB' } });
  await project.setRules({ 'limits.disk': '32MiB' });
  const resize = (size: string): Promise<string> => project.attempt('PATCH', `${VOLUMES}/disk`, { config: { size } });
  expect(await resize('1GiB')).toContain('Reached maximum aggregate value');
  // A disk that had grown could not be given this size.
  expect(await resize('16MiB')).toBe('');
});

test('a snapshot cannot bring volatile keys into an instance of a restricted project', async () => {
  const project = await world.project();
  await create(project, 'a', { devices: { root: ROOT }, config: { 'volatile.rebalance.last_move': '1' } });
  await project.must('POST', 'instances/a/snapshots', { name: 's' });
  await project.must('PATCH', 'instances/a', { config: { 'volatile.rebalance.last_move': '' } });
  await project.setRules({ restricted: 'true' });
  await project.must('PUT', 'instances/a', { restore: 's' });
  expect((await project.get<Instance>('instances/a')).config['volatile.rebalance.last_move']).toBeUndefined();
});

test('a refresh cannot bring a disk that is larger than the limit counts', async () => {
  const [project, other] = [await world.project(), await world.project()];
  for (const [where, size] of [
    [project, '8MiB'],
    [other, '64MiB'],
  ] as const) {
    await where.must('POST', VOLUMES, { name: 'disk', content_type: 'block', config: { size } });
    await create(where, 'a', { ...VM, devices: { root: { ...ROOT, size } } });
  }
  await project.setRules({ 'limits.disk': '128MiB' });
  const from = { type: 'copy', project: other.name, refresh: true };
  const refusals = [
    await project.attempt('POST', VOLUMES, { name: 'disk', source: { ...from, pool: 'pool', name: 'disk' } }),
    await project.attempt('POST', 'instances', { name: 'a', source: { ...from, source: 'a' } }),
  ];
  expect(refusals).toEqual(Array(2).fill(expect.stringContaining('has 64.00MiB')));
  const disks = [`custom/${project.name}_disk`, `virtual-machines/${project.name}_a`];
  expect(disks.map((path) => statSync(join(world.slice.dir, 'storage-pools/pool', path, 'root.img')).size)).toEqual([2 ** 23, 2 ** 23]);
});

test('a copy or a profile cannot declare a disk smaller than it is', async () => {
  const project = await world.project();
  await project.must('POST', VOLUMES, { name: 'disk', content_type: 'block', config: { size: '64MiB' } });
  await project.must('PATCH', 'profiles/default', { devices: { root: { ...ROOT, size: '64MiB' } } });
  await create(project, 'a', VM);
  await project.setRules({ 'limits.disk': '1GiB' });
  const copy = { name: 'small', config: { size: '8MiB' }, source: { type: 'copy', pool: 'pool', name: 'disk' } };
  expect(await project.attempt('POST', VOLUMES, copy)).toContain('has 64.00MiB');
  expect(await project.attempt('PATCH', 'profiles/default', { devices: { root: ROOT } })).toContain('cannot be shrunk');
  expect(await project.get('profiles/default')).toMatchObject({ devices: { root: { size: '64MiB' } } });
});

test('a first refresh in a restricted project works although the client sends volatile keys', async () => {
  const project = await world.project();
  await create(project, 'a');
  await project.setRules({ restricted: 'true' });
  const config = { ...(await project.get<Instance>('instances/a')).config, 'volatile.idmap.base': '2000000' };
  await project.must('POST', 'instances', { name: 'b', config, source: { type: 'copy', source: 'a', refresh: true } });
  expect((await project.get<Instance>('instances/b')).config['volatile.idmap.base']).toBe('0');
});
