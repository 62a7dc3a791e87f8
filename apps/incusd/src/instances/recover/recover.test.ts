import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { parse, stringify } from 'yaml';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { DescriptionKeeper } from '../exports/description-keeper.js';
import type { ValidateResult } from './recover.service.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir', config: { 'user.kept': 'yes' } });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
});
afterAll(() => slice.dispose());

const place = (...path: string[]): string => join(slice.dir, 'storage-pools', 'pool', ...path);
const done = async (method: 'POST' | 'DELETE' | 'PUT' | 'PATCH', path: string, body?: unknown): Promise<string> => {
  const answer = await slice.ask(method, path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};
const sql = async (query: string): Promise<void> => {
  await slice.ok('POST', '/internal/sql', { database: 'global', query: `PRAGMA foreign_keys=ON; ${query}` });
};
/** Simulates the loss of the database: the rows are gone, the volumes stay. */
const lose = async (...tables: string[]): Promise<void> => {
  await slice.get(DescriptionKeeper).settled();
  for (const table of tables) await sql(`DELETE FROM ${table}`);
  rmSync(join(slice.dir, 'containers', 'c'), { force: true });
};
const known = { pools: [{ name: 'pool' }] };
const validate = (pools: object = known): Promise<ValidateResult> => slice.ok('POST', '/internal/recover/validate', pools);
const recover = (pools: object = known): Promise<ValidateResult> => slice.ok('POST', '/internal/recover/import', pools);
const described = async (): Promise<Record<string, Record<string, unknown>>> => {
  await slice.get(DescriptionKeeper).settled();
  return parse(readFileSync(place('containers', 'c', 'backup.yaml'), 'utf8')) as never;
};

beforeEach(async () => {
  for (const path of (await slice.ok('GET', '/1.0/instances')) as string[]) {
    await done('PUT', `${path}/state`, { action: 'stop', force: true });
    expect(await done('DELETE', path)).toBe('');
  }
  for (const name of ['v', 'd']) await slice.ask('DELETE', `/1.0/storage-pools/pool/volumes/custom/${name}`);
  const instance = { name: 'c', description: 'said', source: { type: 'none' }, config: { 'user.a': 'b' } };
  expect(await done('POST', '/1.0/instances', instance)).toBe('');
  expect(await done('POST', '/1.0/instances/c/snapshots', { name: 's0', expires_at: '2100-01-01T00:00:00Z' })).toBe('');
});

describe('backup.yaml', () => {
  test('has no configuration of the pool while the project is restricted', async () => {
    await slice.ok('PATCH', '/1.0/projects/default', { config: { restricted: 'true' } });
    expect(JSON.stringify((await described())['pool'])).not.toMatch(/user\.kept|source/);
    await slice.ok('PATCH', '/1.0/projects/default', { config: { restricted: 'false' } });
    expect((await described())['pool']).toMatchObject({ config: { 'user.kept': 'yes' } });
  });

  test('follows every change of its instance', async () => {
    expect(await described()).toMatchObject({
      container: { name: 'c', description: 'said', config: { 'user.a': 'b' }, status: 'Stopped' },
      snapshots: [{ name: 's0' }],
      pool: { name: 'pool', driver: 'dir' },
      volume: { name: 'c', type: 'container' },
      volume_snapshots: [{ name: 's0' }],
    });
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'c' } });
    expect(await done('DELETE', '/1.0/instances/c/snapshots/s0')).toBe('');
    await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'user.p': 'q' } });
    await slice.ok('PATCH', '/1.0/storage-pools/pool/volumes/container/c', { description: 'words' }).catch(() => undefined);
    const after = await described();
    expect(after).toMatchObject({ container: { config: { 'user.a': 'c' }, expanded_config: { 'user.p': 'q' } } });
    expect(after['snapshots']).toBeUndefined();
    expect(readdirSync(place('containers', 'c')).filter((name) => name.startsWith('backup.yaml'))).toEqual(['backup.yaml']);
  });

  test('is updated by the next daemon, and created if it is missing', async () => {
    await slice.get(DescriptionKeeper).settled();
    await slice.stop();
    unlinkSync(place('containers', 'c', 'backup.yaml'));
    slice = await DaemonSlice.start(slice.dir);
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'd' } });
    expect(await described()).toMatchObject({ container: { config: { 'user.a': 'd' } } });
  });

  test('is written before the daemon stops', async () => {
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'last' } });
    await slice.stop();
    const text = readFileSync(place('containers', 'c', 'backup.yaml'), 'utf8');
    slice = await DaemonSlice.start(slice.dir);
    expect(text).toContain('user.a: last');
  });

  test('is still written when the disk has no room to record the revision', async () => {
    const note = jest.spyOn(slice.local, 'setDescribedRevision').mockImplementationOnce(() => {
      throw new Error('database or disk is full');
    });
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'full' } });
    await slice.get(DescriptionKeeper).settled();
    expect(note).toHaveBeenCalled();
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'room' } });
    expect(await described()).toMatchObject({ container: { config: { 'user.a': 'room' } } });
    note.mockRestore();
  });

  test('must be consistent, or the instance does not start', async () => {
    await sql('DELETE FROM storage_volumes_snapshots');
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'start' })).toContain("record count doesn't match");
    slice.local.connection.run("DELETE FROM patches WHERE name = 'storage_missing_snapshot_records'");
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    const volume: StorageVolume = await slice.ok('GET', '/1.0/storage-pools/pool/volumes/container/c%2Fs0');
    expect(volume.description).toBe('Auto repaired');
    expect(slice.local.pendingPatches()).toEqual([]);
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'start' })).toBe('');
  });
});

describe('recovery after a crash', () => {
  const file = (): string => place('containers', 'c', 'backup.yaml');
  const instance = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
  const snapshots = (): Promise<InstanceSnapshot[]> => slice.ok('GET', '/1.0/instances/c/snapshots?recursion=1');
  /** Makes changes that never reach `backup.yaml`, loses the rows, and recovers. @returns What recovery assumed. */
  async function crashDuring(changes: () => Promise<void>, text?: string): Promise<string> {
    await slice.get(DescriptionKeeper).settled();
    const stale = text ?? readFileSync(file(), 'utf8');
    await changes();
    await lose('instances', 'storage_volumes');
    rmSync(file());
    writeFileSync(file(), stale);
    const { Assumptions: assumptions = [] } = await validate();
    expect(await recover()).toEqual({});
    return assumptions.join('\n');
  }

  test('a snapshot that the file lacks gets the configuration stored in it, and one that is gone is dropped', async () => {
    const assumed = await crashDuring(async () => {
      await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'later' } });
      await slice.get(DescriptionKeeper).settled();
      expect(await done('POST', '/1.0/instances/c/snapshots', { name: 's1' })).toBe('');
      expect(await done('DELETE', '/1.0/instances/c/snapshots/s0')).toBe('');
    });
    expect(assumed).toMatch(/Snapshot "s0" is not in the pool.*\n.*Snapshot "s1" is not in backup.yaml/);
    expect(await snapshots()).toMatchObject([{ name: 's1', config: { 'user.a': 'later' } }]);
    expect(await done('PUT', '/1.0/instances/c', { restore: 's1' })).toBe('');
  });

  test('a renamed snapshot stays older than later ones', async () => {
    expect(await done('POST', '/1.0/instances/c/snapshots', { name: 's1' })).toBe('');
    await crashDuring(async () => expect(await done('POST', '/1.0/instances/c/snapshots/s0', { name: 'z' })).toBe(''));
    expect((await snapshots()).map(({ name }) => name)).toEqual(['z', 's1']);
  });

  test('an empty file is replaced by that of the newest snapshot', async () => {
    const assumed = await crashDuring(async () => expect(await done('POST', '/1.0/instances/c/snapshots', { name: 's1' })).toBe(''), '');
    expect(assumed).toContain('Using the one in snapshot "s1"');
    expect(await instance('c')).toMatchObject({ description: 'said', config: { 'user.a': 'b' } });
    expect((await snapshots()).map(({ name }) => name)).toEqual(['s0', 's1']);
  });

  test('an instance without any file gets the default profile, and starts', async () => {
    mkdirSync(place('containers', 'new', 'rootfs'), { recursive: true });
    expect((await validate()).Assumptions).toEqual([expect.stringContaining('Using the profile "default"')]);
    await recover();
    expect(await done('PUT', '/1.0/instances/new/state', { action: 'start' })).toBe('');
  });

  test('a copy with the file of its original gets its own name and identity', async () => {
    const uuid = (await instance('c')).config['volatile.uuid'];
    await lose('instances', 'storage_volumes');
    cpSync(place('containers', 'c'), place('containers', 'a'), { recursive: true });
    expect((await validate()).Assumptions).toContainEqual(expect.stringMatching(/^Instance "a" .* names instance "c"/));
    await recover();
    const [original, copy] = [(await instance('c')).config, (await instance('a')).config];
    expect([original['volatile.uuid'], copy['user.a']]).toEqual([uuid, 'b']);
    expect([uuid, undefined]).not.toContain(copy['volatile.uuid']);
  });

  test('routes return with the original, except one whose host is no longer available', async () => {
    await slice.ok('PATCH', '/1.0/instances/c', { config: { 'ingress.routes': 'free.localhost,taken.localhost' } });
    await lose('instances', 'storage_volumes');
    cpSync(place('containers', 'c'), place('containers', 'a'), { recursive: true });
    await slice.ok('POST', '/1.0/projects', { name: 'rival', config: { 'restricted.ingress.domains': 'taken.localhost' } });
    await recover();
    await slice.ok('DELETE', '/1.0/projects/rival');
    const both = [await instance('c'), await instance('a')];
    expect(both.map(({ config }) => config['ingress.routes'])).toEqual(['free.localhost', undefined]);
  });

  test('a moved instance is recovered in the pool that has it', async () => {
    const read = await described();
    const moved = stringify({ ...read, pool: { name: 'former', driver: 'zfs' }, volume: { config: { 'zfs.use_refquota': 'true' } } });
    expect(await crashDuring(async () => undefined, moved)).toMatch(/names pool "former".*\n.*"zfs.use_refquota"/);
    expect((await instance('c')).expanded_devices?.['root']?.['pool']).toBe('pool');
  });

  test('an instance that is refused is named, and the others are recovered', async () => {
    const read = await described();
    await lose('instances', 'storage_volumes');
    mkdirSync(place('containers', 'a', 'rootfs'), { recursive: true });
    const devices = { d: { type: 'disk', path: '/d', pool: 'pool', source: 'gone', dependent: 'true' } };
    writeFileSync(place('containers', 'a', 'backup.yaml'), stringify({ ...read, container: { ...read['container'], name: 'a', devices } }));
    const { error } = await slice.ask('POST', '/internal/recover/import', known);
    rmSync(place('containers', 'a'), { recursive: true });
    expect(error).toMatch(/^Failed creating instance "a" record .*\nAll other volumes were recovered$/);
    expect(await slice.ok('GET', '/1.0/instances')).toEqual(['/1.0/instances/c']);
  });
});

describe('recovery', () => {
  test('finds nothing when no rows are lost', async () => {
    expect(await validate()).toEqual({ UnknownVolumes: null, DependencyErrors: null });
    expect(await recover()).toEqual({});
  });

  test('brings instances and volumes back as they were', async () => {
    await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'v' });
    await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'd', content_type: 'block', config: { size: '1MiB' } });
    expect(await done('POST', '/1.0/storage-pools/pool/volumes/custom/v/snapshots', { name: 'v0' })).toBe('');
    const before: Instance = await slice.ok('GET', '/1.0/instances/c');
    const snapshot: InstanceSnapshot = await slice.ok('GET', '/1.0/instances/c/snapshots/s0');
    await lose('instances', 'storage_volumes');
    const found = await validate();
    expect(found.DependencyErrors).toBeNull();
    expect([...(found.UnknownVolumes ?? [])].sort((a, b) => (a.name < b.name ? -1 : 1))).toEqual([
      { name: 'c', type: 'container', snapshotCount: 1, project: 'default', pool: 'pool' },
      { name: 'd', type: 'volume', snapshotCount: 0, project: 'default', pool: 'pool' },
      { name: 'v', type: 'volume', snapshotCount: 1, project: 'default', pool: 'pool' },
    ]);
    await recover();
    expect(await slice.ok('GET', '/1.0/instances/c')).toEqual(before);
    expect(await slice.ok('GET', '/1.0/instances/c/snapshots/s0')).toEqual(snapshot);
    expect(existsSync(join(slice.dir, 'containers', 'c', 'rootfs'))).toBe(true);
    expect(((await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom/d')) as StorageVolume).content_type).toBe('block');
    await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom/v/snapshots/v0');
    expect(await validate()).toEqual({ UnknownVolumes: null, DependencyErrors: null });
  });

  test('finds running instances again', async () => {
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'start' })).toBe('');
    await lose('instances', 'storage_volumes');
    await recover();
    expect(((await slice.ok('GET', '/1.0/instances/c')) as Instance).status).toBe('Running');
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'stop', force: true })).toBe('');
    expect(((await slice.ok('GET', '/1.0/instances/c')) as Instance).status).toBe('Stopped');
  });

  test('recreates an unknown pool from the backup.yaml of one of its instances', async () => {
    await lose('instances', 'storage_pools');
    const unknown = { pools: [{ name: 'pool', driver: 'dir', config: { source: place() } }] };
    expect((await validate(unknown)).UnknownVolumes).toHaveLength(1);
    expect(await slice.ok('GET', '/1.0/storage-pools')).toEqual([]);
    await recover(unknown);
    expect(await slice.ok('GET', '/1.0/storage-pools/pool')).toMatchObject({ driver: 'dir', config: { 'user.kept': 'yes' } });
    await slice.ok('GET', '/1.0/instances/c/snapshots/s0');
  });

  test('lists missing dependencies, and changes nothing until they exist', async () => {
    await slice.ok('POST', '/1.0/profiles', { name: 'gone' });
    await slice.ok('PATCH', '/1.0/instances/c', { profiles: ['default', 'gone'] });
    mkdirSync(place('custom', 'missing_v'));
    await lose('instances', 'storage_volumes');
    await slice.ok('DELETE', '/1.0/profiles/gone');
    const errors = ['Profile "gone" in project "default"', 'Project "missing"'];
    expect([...((await validate()).DependencyErrors ?? [])].sort()).toEqual(errors);
    expect([...((await recover()).DependencyErrors ?? [])].sort()).toEqual(errors);
    expect(await slice.ok('GET', '/1.0/instances')).toEqual([]);
    await slice.ok('POST', '/1.0/profiles', { name: 'gone' });
    rmSync(place('custom', 'missing_v'), { recursive: true });
    await recover();
    await slice.ok('PATCH', '/1.0/instances/c', { profiles: ['default'] });
    await slice.ok('DELETE', '/1.0/profiles/gone');
  });

  test.each<[string, (description: Record<string, Record<string, unknown>>) => void, string]>([
    ['no instance', (read) => void delete read['container'], 'no instance information'],
    ['another type', (read) => void (read['container'] = { ...read['container'], type: 'virtual-machine' }), 'different instance type'],
    [
      'a key that no instance may have',
      (read) => void (read['container'] = { ...read['container'], config: { 'limits.memory': 'a lot' } }),
      'Invalid value',
    ],
  ])('is refused where a description has %s', async (_what, change, error) => {
    await slice.get(DescriptionKeeper).settled();
    const path = place('containers', 'c', 'backup.yaml');
    const text = readFileSync(path, 'utf8');
    await lose('instances', 'storage_volumes');
    const read = parse(text) as Record<string, Record<string, unknown>>;
    change(read);
    rmSync(path);
    writeFileSync(path, stringify(read));
    const answer = await slice.ask('POST', '/internal/recover/import', known);
    const told = answer.status >= 400 ? [answer.error] : (answer.metadata as ValidateResult).DependencyErrors;
    expect(told).toEqual([expect.stringContaining(error)]);
    expect(await slice.ok('GET', '/1.0/instances')).toEqual([]);
    rmSync(path);
    writeFileSync(path, text);
    await recover();
  });

  test('does not follow symlinks out of a volume', async () => {
    const path = place('containers', 'c', 'backup.yaml');
    await slice.get(DescriptionKeeper).settled();
    const text = readFileSync(path, 'utf8');
    await lose('instances', 'storage_volumes');
    writeFileSync(join(slice.dir, 'elsewhere.yaml'), text);
    rmSync(path);
    symlinkSync(join(slice.dir, 'elsewhere.yaml'), path);
    expect((await validate()).DependencyErrors).toEqual([expect.stringContaining('Failed parsing backup file')]);
    rmSync(path);
    writeFileSync(path, text);
    await recover();
  });

  test('brings back an instance without its custom volume, which a later run adds', async () => {
    await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'v' });
    await slice.ok('PATCH', '/1.0/instances/c', { devices: { data: { type: 'disk', pool: 'pool', source: 'v', path: '/v' } } });
    await lose('instances', 'storage_volumes');
    renameSync(place('custom', 'default_v'), join(slice.dir, 'away'));
    expect(await validate()).toMatchObject({ DependencyErrors: null, Assumptions: [expect.stringMatching(/"c".*"v".* is missing/)] });
    await recover();
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'start' })).toMatch(/"data".*"v"/);
    renameSync(join(slice.dir, 'away'), place('custom', 'default_v'));
    await recover();
    expect(await done('PUT', '/1.0/instances/c/state', { action: 'start' })).toBe('');
  });

  test('names every damaged volume, and recovers the others', async () => {
    await lose('instances', 'storage_volumes');
    for (const name of ['broken', 'empty']) mkdirSync(place('containers', name));
    writeFileSync(place('containers', 'broken', 'backup.yaml'), ': : {');
    for (const folder of [place('containers', 'not a name'), place('custom', 'default_')]) mkdirSync(folder);
    const { UnknownVolumes: volumes, DependencyErrors: errors, Skipped: skipped = [] } = await validate();
    expect([volumes?.map(({ name }) => name), errors]).toEqual([['c'], null]);
    expect([...skipped].sort()).toEqual([
      expect.stringMatching(/^Instance "broken" in project "default": .*Could not parse.* remove the file/),
      expect.stringMatching(/^Instance "empty" in project "default": .* missing a rootfs/),
      expect.stringMatching(/^Instance "not a name" in project "default": Invalid instance name/),
      expect.stringMatching(/^Volume "" in project "default": /),
    ]);
    await recover();
    await slice.ok('GET', '/1.0/instances/c');
    // Now they block nothing, and clients of Incus get to see them.
    expect((await validate()).DependencyErrors).toEqual(skipped);
    for (const name of ['broken', 'empty', 'not a name']) rmSync(place('containers', name), { recursive: true });
    rmSync(place('custom', 'default_'), { recursive: true });
    await recover();
  });

  test.each([
    [{ name: 'new', driver: 'dir', config: { source: '/nowhere' } }, "doesn't exist"],
    [{ name: 'new', driver: 'odd', config: { source: '/' } }, ''],
    [{ name: '../x', driver: 'dir', config: { source: '/tmp' } }, ''],
  ])('of an invalid pool is refused: %j', async (pool, error) => {
    const answer = await slice.ask('POST', '/internal/recover/validate', { pools: [pool] });
    expect([answer.status >= 400, answer.error]).toEqual([true, expect.stringContaining(error)]);
    expect(existsSync(join(slice.dir, 'storage-pools', 'new'))).toBe(false);
  });
});
