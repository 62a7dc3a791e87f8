import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { LiveUpdate } from '../update/live-update.service.js';
import { DependentMoves } from '../../storage/dependents/dependent-moves.js';

const VOLUMES = 'storage-pools/pool/volumes/custom';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

/** @returns The error and the warning, whether the reply or its operation has them. */
async function attempt(...[method, path, body, headers]: Parameters<DaemonSlice['ask']>): Promise<{ error: string; warning: string }> {
  const answer = await slice.ask(method, `/1.0/${path}`, body, headers);
  const warning = decodeURIComponent(String(answer.headers['x-incus-warning'] ?? ''));
  if (answer.status !== 202) return { error: answer.error, warning };
  const error = await slice.outcome(answer);
  const { metadata } = await slice.ok<Operation>('GET', answer.operation);
  return { error, warning: warning || ((metadata?.['x_warning'] as string | undefined) ?? '') };
}

async function must(...request: Parameters<typeof attempt>): Promise<string> {
  const { error, warning } = await attempt(...request);
  expect(error).toBe('');
  return warning;
}

const network = (name: string, address = 'none') =>
  must('POST', 'networks', { name, config: { 'ipv4.address': address, 'ipv6.address': 'none' } });
const disk = (source: string) => ({ type: 'disk', pool: 'pool', source, path: '/data' });
const show = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const start = async (name: string): Promise<string> => (await attempt('PUT', `instances/${name}/state`, { action: 'start' })).error;
const setDevices = async (name: string, devices: DevicesMap) => must('PUT', `instances/${name}`, { ...(await show(name)), devices });
const restore = (name: string) => attempt('PUT', `instances/${name}`, { restore: 's' });
const importAs = (name: string, file: Buffer, project = 'default') =>
  attempt('POST', `instances?project=${project}`, file, { 'content-type': 'application/octet-stream', 'x-incus-name': name });

async function createWithSnapshot(name: string, devices: DevicesMap, profiles = ['default']): Promise<void> {
  await must('POST', 'instances', { name, source: { type: 'none' }, devices, profiles });
  await must('POST', `instances/${name}/snapshots`, { name: 's' });
}

async function exportAndDelete(name: string): Promise<Buffer> {
  await must('POST', `instances/${name}/backups`, { name: 'b' });
  const file = readFileSync(join(slice.dir, 'backups', 'instances', name, 'b'));
  await must('DELETE', `instances/${name}`);
  return file;
}

test('a snapshot and an export follow a renamed volume, network, ACL and profile, although their names are reused', async () => {
  const create = async (): Promise<void> => {
    await must('POST', VOLUMES, { name: 'v1' });
    await network('n1');
    await must('POST', 'network-acls', { name: 'a1' });
  };
  await create();
  await must('POST', 'profiles', { name: 'p1' });
  const devices = { data: disk('v1/dir'), eth0: { type: 'nic', network: 'n1', 'security.acls': 'a1' } };
  await createWithSnapshot('exported', devices, ['default', 'p1']);
  const file = await exportAndDelete('exported');
  await createWithSnapshot('kept', devices);
  await setDevices('kept', {});
  for (const path of [`${VOLUMES}/v`, 'networks/n', 'network-acls/a', 'profiles/p'])
    await must('POST', `${path}1`, { name: `${path.at(-1)}2` });
  await create();

  expect([await restore('kept'), await importAs('imported', file)]).toEqual([0, 1].map(() => ({ error: '', warning: '' })));
  const renamed = { data: disk('v2/dir'), eth0: { type: 'nic', network: 'n2', 'security.acls': 'a2' } };
  expect((await show('kept')).devices).toEqual(renamed);
  expect(await show('imported')).toMatchObject({ devices: renamed, profiles: ['default', 'p2'] });
});

test('an export imports although its snapshot names a deleted network and volume, and each device can be repaired separately', async () => {
  await network('gone');
  await must('POST', VOLUMES, { name: 'gone' });
  const nic = { type: 'nic', network: 'gone' };
  await createWithSnapshot('old', { eth0: nic, data: disk('gone') });
  await setDevices('old', {});
  for (const path of ['networks', VOLUMES]) await must('DELETE', `${path}/gone`);
  expect(await importAs('old', await exportAndDelete('old'))).toEqual({ error: '', warning: '' });

  expect(await start('old')).toBe('');
  expect((await restore('old')).error).toContain('could not start from snapshot "s". Stop it');
  await must('PUT', 'instances/old/state', { action: 'stop', force: true });
  expect(await restore('old')).toEqual({
    error: '',
    warning: expect.stringMatching(/"data".*no volume "gone".*\. Check device "eth0".*Network not found/),
  });
  expect(await must('POST', 'instances', { name: 'clone', source: { type: 'copy', source: 'old/s' } })).toContain('"eth0"');
  await must('DELETE', 'instances/clone');
  expect(await start('old')).toContain('Failed start validation for device "data"');
  await setDevices('old', { eth0: nic });
  expect(await start('old')).toContain('Failed start validation for device "eth0"');
  expect((await attempt('PATCH', 'instances/old', { devices: { eth1: nic } })).error).toContain('Network not found');
  await network('gone');
  expect(await start('old')).toBe('');
});

test('an address outside the new subnet is restored and reported, and refuses the start', async () => {
  await network('moved', '10.77.0.1/24');
  await createWithSnapshot('fixed', { eth0: { type: 'nic', network: 'moved', 'ipv4.address': '10.77.0.9' } });
  const file = await exportAndDelete('fixed');
  await must('PATCH', 'networks/moved', { config: { 'ipv4.address': '10.78.0.1/24' } });
  expect(await importAs('fixed', file)).toEqual({ error: '', warning: expect.stringContaining('not within network "moved" subnet') });
  expect(await start('fixed')).toContain('not within network "moved" subnet');
});

test('a snapshot, its copy and an export get a new volume of the same name only after the source of the disk is set', async () => {
  await must('POST', VOLUMES, { name: 'reused' });
  await createWithSnapshot('saved', { data: disk('reused/dir') });
  const file = await exportAndDelete('saved');
  await createWithSnapshot('restored', { data: disk('reused/dir') });
  await setDevices('restored', {});
  // The volume that takes the name is older than the deletion.
  await must('POST', VOLUMES, { name: 'stranger' });
  await must('DELETE', `${VOLUMES}/reused`);
  await must('POST', `${VOLUMES}/stranger`, { name: 'reused' });

  const refusal = /"data".*Volume "reused" was deleted.*set "source" of the disk to "reused\/dir"/;
  expect((await restore('restored')).warning).toMatch(refusal);
  expect(await must('POST', 'instances', { name: 'copied', source: { type: 'copy', source: 'restored/s' } })).toMatch(refusal);
  expect((await importAs('saved', file)).warning).toMatch(refusal);
  expect(await start('saved')).toMatch(refusal);
  expect((await restore('saved')).warning).toMatch(refusal);
  for (const name of ['restored', 'copied', 'saved']) {
    await must('PATCH', `instances/${name}`, { config: { 'user.note': 'unrelated' } });
    expect(await start(name)).toMatch(refusal);
    await setDevices(name, { data: disk('reused') });
    expect(await start(name)).toBe('');
  }
});

test('a restore neither rolls back nor keeps a new dependent volume that has the name of a deleted one', async () => {
  const devices = { data: { ...disk('own'), dependent: 'true' } };
  await must('POST', VOLUMES, { name: 'own' });
  await createWithSnapshot('owner', devices);
  await setDevices('owner', {});
  await must('DELETE', `${VOLUMES}/own`);
  await must('POST', VOLUMES, { name: 'own' });
  await setDevices('owner', devices);
  const file = join(slice.dir, 'storage-pools', 'pool', 'custom', 'default_own', 'file');
  writeFileSync(file, 'new');

  expect((await restore('owner')).warning).toContain('Volume "own" was deleted');
  expect((await show('owner')).devices).toEqual({ data: disk('own (deleted)') });
  await must('DELETE', 'instances/owner');
  expect(readFileSync(file, 'utf8')).toBe('new');
});

test('an import is not refused because the name of its volume leads to a block volume', async () => {
  await must('POST', VOLUMES, { name: 'kind' });
  await createWithSnapshot('files', { data: disk('kind') });
  const file = await exportAndDelete('files');
  await must('POST', 'projects', { name: 'blocks', config: { 'features.profiles': 'false' } });
  await must('POST', `${VOLUMES}?project=blocks`, { name: 'kind', content_type: 'block' });
  expect(await importAs('files', file, 'blocks')).toEqual({ error: '', warning: expect.stringContaining('out of reach') });
});

test('a volume that has become dependent on a different instance blocks no restore, copy or import', async () => {
  await must('POST', VOLUMES, { name: 'adopted' });
  await createWithSnapshot('former', { data: disk('adopted') });
  await createWithSnapshot('packed', { data: disk('adopted') });
  const file = await exportAndDelete('packed');
  await setDevices('former', {});
  await must('POST', 'instances', {
    name: 'adopter',
    source: { type: 'none' },
    devices: { data: { ...disk('adopted'), dependent: 'true' } },
  });

  const reported = { error: '', warning: expect.stringContaining('out of reach') };
  const copy = { name: 'offspring', source: { type: 'copy', source: 'former/s' }, devices: { data: disk('adopted') } };
  expect([await importAs('packed', file), await attempt('POST', 'instances', copy), await restore('former')]).toEqual([
    reported,
    reported,
    reported,
  ]);
});

test('the restrictions of a project apply to a missing network', async () => {
  await network('secret');
  await createWithSnapshot('user', { eth0: { type: 'nic', network: 'secret' } });
  const file = await exportAndDelete('user');
  await must('DELETE', 'networks/secret');
  const config = {
    restricted: 'true',
    'restricted.snapshots': 'allow',
    'restricted.networks.access': 'other',
  };
  await must('POST', 'projects', { name: 'tenant', config });
  expect((await importAs('user', file, 'tenant')).error).toMatch(/not allowed|forbidden/i);
});

test('a snapshot does not get the namesake of its volume after one of the two has moved to a different project', async () => {
  await must('POST', 'projects', { name: 'apart', config: { 'features.profiles': 'false' } });
  for (const name of ['stays', 'leaves']) await must('POST', VOLUMES, { name });
  await must('POST', `${VOLUMES}?project=apart`, { name: 'stays' });
  await createWithSnapshot('moved', { data: disk('stays') });
  await createWithSnapshot('left', { data: disk('leaves') });
  for (const name of ['moved', 'left']) await setDevices(name, {});

  await must('POST', 'instances/moved', { migration: true, project: 'apart' });
  expect((await attempt('PUT', 'instances/moved?project=apart', { restore: 's' })).warning).toContain('is out of reach');
  await must('POST', `${VOLUMES}/leaves`, { name: 'leaves', pool: 'pool', project: 'apart' });
  await must('POST', VOLUMES, { name: 'leaves' });
  expect((await restore('left')).warning).toContain('is out of reach');
});

test('after its move, a snapshot gets the volume that follows it, but none that is created or renamed there', async () => {
  await must('POST', 'projects', { name: 'later', config: { 'features.profiles': 'false' } });
  const names = ['created', 'renamed', 'follows'];
  for (const name of names) await must('POST', VOLUMES, { name });
  await createWithSnapshot('ahead', Object.fromEntries(names.map((name) => [name, { ...disk(name), path: `/${name}` }])));
  await setDevices('ahead', {});
  await must('POST', 'instances/ahead', { migration: true, project: 'later' });

  for (const name of ['created', 'spare']) await must('POST', `${VOLUMES}?project=later`, { name });
  await must('POST', `${VOLUMES}/spare?project=later`, { name: 'renamed' });
  await must('POST', `${VOLUMES}/follows`, { name: 'follows', pool: 'pool', project: 'later' });
  await must('PUT', 'instances/ahead?project=later', { restore: 's' });
  const { devices } = await show('ahead?project=later');
  expect(names.map((name) => devices[name]?.['source'])).toEqual(['created (deleted)', 'renamed (deleted)', 'follows']);
});

test('after further moves, a snapshot gets its own volume and no namesake', async () => {
  for (const name of ['second', 'third']) await must('POST', 'projects', { name, config: { 'features.profiles': 'false' } });
  const names = ['comes', 'waits', 'joins'];
  for (const name of names) await must('POST', VOLUMES, { name });
  for (const name of ['comes', 'waits']) await must('POST', `${VOLUMES}?project=third`, { name });
  await createWithSnapshot('far', Object.fromEntries(names.map((name) => [name, { ...disk(name), path: `/${name}` }])));
  await setDevices('far', {});

  await must('POST', 'instances/far', { migration: true, project: 'second' });
  await must('POST', `${VOLUMES}/comes?project=third`, { name: 'comes', pool: 'pool', project: 'second' });
  await must('POST', `${VOLUMES}/joins`, { name: 'joins', pool: 'pool', project: 'third' });
  await must('POST', 'instances/far?project=second', { migration: true, project: 'third' });
  const { devices } = await show('far/snapshots/s?project=third');
  expect(names.map((name) => devices[name]?.['source'])).toEqual(['comes (deleted)', 'waits (deleted)', 'joins']);
});

/** The request comes from outside the locks of the change that calls the result. */
const renaming = (path: string, name: string): (() => Promise<unknown>) => AsyncLocalStorage.bind(() => must('POST', path, { name }));

function duringNextUpdate(rename: () => Promise<unknown>): void {
  const live = slice.get(LiveUpdate);
  jest.spyOn(live, 'apply').mockImplementationOnce((...args) => rename().then(() => live.apply(...args)));
}

test('an edit and a restore follow a volume or network that is renamed during them', async () => {
  await must('POST', VOLUMES, { name: 'busy1' });
  await network('busy1');
  await createWithSnapshot('busy', { data: disk('busy1/dir'), eth0: { type: 'nic', network: 'busy1' } });
  duringNextUpdate(renaming(`${VOLUMES}/busy1`, 'busy2'));
  await setDevices('busy', { data: disk('busy1/dir') });
  expect((await show('busy')).devices).toEqual({ data: disk('busy2/dir') });

  await setDevices('busy', {});
  const renames = [renaming(`${VOLUMES}/busy2`, 'busy3'), renaming('networks/busy1', 'busy3')];
  duringNextUpdate(() => Promise.all(renames.map((rename) => rename())));
  expect(await restore('busy')).toEqual({ error: '', warning: '' });
  expect((await show('busy')).devices).toEqual({ data: disk('busy3/dir'), eth0: { type: 'nic', network: 'busy3' } });
});

test.each(['false', 'true'])('a move follows a volume with dependent=%s that is renamed during it', async (dependent) => {
  const name = `moving-${dependent}`;
  await must('POST', 'projects', { name, config: { 'features.profiles': 'false', 'features.storage.volumes': dependent } });
  await must('POST', VOLUMES, { name });
  await createWithSnapshot(name, { data: { ...disk(name), dependent } });
  const moves = slice.get(DependentMoves);
  const rename = renaming(`${VOLUMES}/${name}`, `${name}-2`);
  jest.spyOn(moves, 'run').mockImplementationOnce((...args) => rename().then(() => moves.run(...args)));
  await must('POST', `instances/${name}`, { migration: true, project: name });
  expect((await show(`${name}?project=${name}`)).devices['data']?.['source']).toBe(`${name}-2`);
});

test('a deletion that waits behind the rename of its snapshot leaves the renamed snapshot', async () => {
  await createWithSnapshot('raced', {});
  const id = slice.store.readNow((view) => getInstance(view, 'default', 'raced').id);
  const path = '/1.0/instances/raced/snapshots';
  const accepted = await slice
    .get(InstanceRuntime)
    .exclusive(id, 'update', async () => [await slice.ask('POST', `${path}/s`, { name: 'keep' }), await slice.ask('DELETE', `${path}/s`)]);
  expect(await Promise.all(accepted.map((answer) => slice.outcome(answer)))).toEqual(['', expect.stringContaining('not found')]);
  expect(await slice.ok('GET', path)).toEqual([`${path}/keep`]);
});

test('a snapshot whose root disk came from a profile restores after that profile has got a different pool', async () => {
  await must('POST', 'storage-pools', { name: 'later', driver: 'dir' });
  const root = (pool: string) => ({ root: { type: 'disk', path: '/', pool } });
  await must('POST', 'profiles', { name: 'rooted', devices: root('pool') });
  await createWithSnapshot('pinned', {}, ['rooted']);
  await setDevices('pinned', root('pool'));
  await must('PUT', 'profiles/rooted', { devices: root('later') });
  expect((await restore('pinned')).error).toBe('');
  expect((await show('pinned')).expanded_devices).toEqual(root('pool'));
});

test('a snapshot does not get a volume that an earlier release created after it, unless its instance has that volume', async () => {
  await must('POST', VOLUMES, { name: 'aged' });
  await createWithSnapshot('aged', { data: disk('aged') });
  // The schema of a test's database dates from 1970.
  const backdate = (year: number): Promise<void> =>
    slice.store.transaction(async (tx) => {
      const { id } = getInstance(tx, 'default', 'aged');
      tx.run("UPDATE instances_snapshots SET creation_date = '1960-01-01T00:00:00Z' WHERE instance_id = ?", id);
      tx.run("UPDATE storage_volumes SET creation_date = ? WHERE name = 'aged'", `${year}-01-01T00:00:00Z`);
    });
  await backdate(1959);
  await setDevices('aged', {});
  expect(await restore('aged')).toEqual({ error: '', warning: '' });
  await backdate(1961);
  expect(await restore('aged')).toEqual({ error: '', warning: '' });
  await setDevices('aged', {});
  await must('POST', 'instances', { name: 'aged-copy', source: { type: 'copy', source: 'aged/s' } });
  expect((await show('aged-copy')).devices['data']?.['source']).toBe('aged (deleted)');
  expect((await restore('aged')).warning).toContain('Volume "aged" was deleted');
  expect(await start('aged')).toContain('set "source" of the disk to "aged"');
});
