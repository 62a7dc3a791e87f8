import { existsSync, mkdirSync, readFileSync, readlinkSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { Instance, InstanceFull } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const C1 = '/1.0/instances/c1';
const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const create = (name: string, more: object = {}): Promise<void> =>
  done(slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, ...more }));
const take = (post: object = {}, instance = C1): Promise<void> => done(slice.ask('POST', `${instance}/snapshots`, post));
const restore = (snapshot: string): Promise<void> => done(slice.ask('PUT', C1, { restore: snapshot }));
const snapshot = (name: string): Promise<InstanceSnapshot> => slice.ok('GET', `${C1}/snapshots/${name}`);
const names = async (instance = C1): Promise<string[]> =>
  ((await slice.ok('GET', `${instance}/snapshots`)) as string[]).map((url) => url.slice(`${instance}/snapshots/`.length));
const setState = (action: string): Promise<void> => done(slice.ask('PUT', `${C1}/state`, { action, force: true, timeout: -1 }));

const volume = (...path: string[]): string => join(slice.dir, 'storage-pools/pool/containers/c1', ...path);
const copyOf = (name: string, ...path: string[]): string => join(slice.dir, 'storage-pools/pool/containers-snapshots/c1', name, ...path);
const write = (text: string): void => writeFileSync(volume('rootfs', 'file'), text);
const read = (): string => readFileSync(volume('rootfs', 'file'), 'utf8');
const link = (): string => join(slice.dir, 'containers-snapshots', 'c1');

/** Each test has an instance of its own. */
beforeEach(async () => {
  for (const url of (await slice.ok('GET', '/1.0/instances')) as string[]) {
    await slice.ask('PUT', `${url}/state`, { action: 'stop', force: true, timeout: -1 }).then((answer) => slice.outcome(answer));
    await done(slice.ask('DELETE', url));
  }
  await create('c1');
});

describe('a snapshot', () => {
  test('holds the files, configuration and devices at the time it was taken', async () => {
    write('then');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'then' }, devices: { none: { type: 'none' } } });
    await take();
    write('now');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'now' } });
    expect(readFileSync(copyOf('snap0', 'rootfs', 'file'), 'utf8')).toBe('then');
    expect(readlinkSync(link())).toBe(join(slice.dir, 'storage-pools/pool/containers-snapshots/c1'));
    const shown = await snapshot('snap0');
    expect(shown).toMatchObject({
      name: 'snap0',
      devices: { none: { type: 'none' } },
      expanded_devices: { none: { type: 'none' }, root: { type: 'disk', path: '/', pool: 'pool' } },
      expires_at: '0001-01-01T00:00:00Z',
      last_used_at: '0001-01-01T00:00:00Z',
      profiles: ['default'],
      ephemeral: false,
      stateful: false,
      size: -1,
    });
    expect(shown.config['user.a']).toBe('then');
    expect(slice.actions()).toContain(`instance-snapshot-created ${C1}/snapshots/snap0`);
  });

  test('is listed oldest first, and with its instance', async () => {
    expect(await slice.ok('GET', `${C1}/snapshots`)).toEqual([]);
    expect(((await slice.ok('GET', `${C1}?recursion=1`)) as InstanceFull).snapshots).toEqual([]);
    await take({ name: 'z' });
    await take({ name: 'a' });
    expect(await names()).toEqual(['z', 'a']);
    expect(((await slice.ok('GET', `${C1}/snapshots?recursion=1`)) as InstanceSnapshot[]).map(({ name }) => name)).toEqual(['z', 'a']);
    const [full] = (await slice.ok('GET', '/1.0/instances?recursion=2')) as InstanceFull[];
    expect(full?.snapshots?.map(({ name }) => name)).toEqual(['z', 'a']);
    const [counted] = (await slice.ok('GET', '/1.0/instances?recursion=2&x-count-snapshots=true')) as InstanceFull[];
    expect(counted).toMatchObject({ x_snapshot_count: 2, snapshots: null, state: { status: 'Stopped' } });
  });

  test('is named by snapshots.pattern, and concurrent snapshots get different names', async () => {
    const both = await Promise.all([slice.ask('POST', `${C1}/snapshots`, {}), slice.ask('POST', `${C1}/snapshots`, {})]);
    for (const answer of both) expect(await slice.outcome(answer)).toBe('');
    await slice.ok('PATCH', C1, { config: { 'snapshots.pattern': 'p-%d' } });
    await take();
    expect((await names()).sort()).toEqual(['p-0', 'snap0', 'snap1']);
  });

  test('expires as requested, else by snapshots.expiry, else never', async () => {
    await take({ expires_at: '2099-01-02T03:04:05.5+01:00' });
    await slice.ok('PATCH', C1, { config: { 'snapshots.expiry': '2d' } });
    await take();
    await take({ expires_at: '0001-01-01T00:00:00Z' });
    const expiries = await Promise.all(['snap0', 'snap1', 'snap2'].map(async (name) => (await snapshot(name)).expires_at));
    expect([expiries[0], expiries[2]]).toEqual(['2099-01-02T03:04:05.5+01:00', '0001-01-01T00:00:00Z']);
    expect(Math.round((Date.parse(expiries[1] ?? '') - Date.now()) / 86_400_000)).toBe(2);
  });

  test('expires by snapshots.expiry.manual before snapshots.expiry', async () => {
    await slice.ok('PATCH', C1, { config: { 'snapshots.expiry': '2d', 'snapshots.expiry.manual': '1w' } });
    await take();
    expect(Math.round((Date.parse((await snapshot('snap0')).expires_at) - Date.now()) / 86_400_000)).toBe(7);
  });

  test.each([
    [{ name: '..' }, 'Invalid snapshot name ".."'],
    [{ name: 'a/b' }, 'Invalid snapshot name: Cannot contain "/"'],
    [{ name: 'a b' }, 'Invalid instance snapshot name: Cannot contain space or / characters'],
    [{ name: 'a\u0000b' }, 'Invalid snapshot name "a\\x00b"'],
    [{ name: 'a'.repeat(64) }, 'Name must be 1-63 characters long'],
  ])('is refused %j', async (post, error) => {
    const answer = await slice.ask('POST', `${C1}/snapshots`, post);
    expect([answer.status, answer.error]).toEqual([400, error]);
    expect(await names()).toEqual([]);
  });

  test('is refused if its name is taken, or if it is stateful without migration.stateful', async () => {
    await take({ name: 'x' });
    const outcome = async (post: object): Promise<string> => slice.outcome(await slice.ask('POST', `${C1}/snapshots`, post));
    expect(await slice.ask('POST', `${C1}/snapshots`, { name: 'x' })).toMatchObject({
      status: 409,
      error: 'Snapshot "c1/x" already exists',
    });
    expect(await outcome({ stateful: true })).toContain('Stateful snapshots require');
    expect((await slice.ask('POST', '/1.0/instances/nope/snapshots', {})).error).toBe(
      'Failed to fetch instance "nope" in project "default": Instance not found',
    );
    expect((await slice.ask('GET', `${C1}/snapshots/nope`)).error).toBe(
      'Failed to fetch snapshot "nope" of instance "c1" in project "default": Instance_snapshot not found',
    );
  });

  test('freezes a running instance, and resumes it even if the copy fails', async () => {
    await setState('start');
    await take();
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    expect(await slice.outcome(await slice.ask('POST', `${C1}/snapshots`, {}))).toBe('disk full');
    expect(((await slice.ok('GET', C1)) as Instance).status).toBe('Running');
    expect(await names()).toEqual(['snap0']);
    expect([existsSync(copyOf('snap1')), slice.local.journal.list()]).toEqual([false, []]);
  });

  test('does not overwrite an unknown directory', async () => {
    mkdirSync(copyOf('old'), { recursive: true });
    expect(await slice.outcome(await slice.ask('POST', `${C1}/snapshots`, { name: 'old' }))).toBe('Snapshot "c1/old" already exists');
    expect([existsSync(copyOf('old')), slice.local.journal.list()]).toEqual([true, []]);
  });

  test('can be forbidden by the project', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'tight' });
    const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
    await done(slice.ask('POST', '/1.0/instances?project=tight', { name: 'p', devices, source: { type: 'none' } }));
    await done(slice.ask('POST', '/1.0/instances/p/snapshots?project=tight', {}));
    expect(await slice.ok('GET', '/1.0/instances/p/snapshots?project=tight')).toEqual(['/1.0/instances/p/snapshots/snap0?project=tight']);
    expect(existsSync(join(slice.dir, 'storage-pools/pool/containers-snapshots/tight_p/snap0'))).toBe(true);
    await slice.store.transaction(async (tx) => {
      const insert = `INSERT INTO projects_config (id, project_id, key, value) SELECT ?, id, 'restricted', 'true' FROM projects WHERE name = 'tight'`;
      tx.run(insert, tx.nextId('projects_config'));
    });
    const refused = await slice.ask('POST', '/1.0/instances/p/snapshots?project=tight', {});
    expect([refused.status, refused.error]).toEqual([403, 'Project "tight" doesn\'t allow for snapshot creation']);
    await done(slice.ask('DELETE', '/1.0/instances/p?project=tight'));
  });
});

describe('changing a snapshot', () => {
  test('renaming moves rows and files; a name in use is refused', async () => {
    await take({ name: 'a' });
    await take({ name: 'b' });
    const taken = await slice.ask('POST', `${C1}/snapshots/a`, { name: 'b' });
    expect([taken.status, taken.error]).toEqual([409, "Name 'c1/b' already in use"]);
    await done(slice.ask('POST', `${C1}/snapshots/a`, { name: 'c' }));
    expect([await names(), existsSync(copyOf('a')), existsSync(copyOf('c'))]).toEqual([['c', 'b'], false, true]);
    expect(slice.events.at(-1)?.lifecycle).toMatchObject({ action: 'instance-snapshot-renamed', context: { old_name: 'c1/a' } });
    expect((await slice.ask('POST', `${C1}/snapshots/c`, { name: '' })).error).toBe('A new name for the instance must be provided');
  });

  test('the expiry can be set and removed, guarded by the ETag', async () => {
    await take();
    const url = `${C1}/snapshots/snap0`;
    const { headers } = await slice.ask('GET', url);
    expect(headers.etag).toBe('"2c86054b814faf5dfb954f32dfdc8a32e8e36dce3d9b1c93ed3e2f204f13a1f2"');
    await done(slice.ask('PUT', url, { expires_at: '2099-01-02T03:04:05Z' }, { 'if-match': headers.etag ?? '' }));
    expect((await slice.ask('PUT', url, { expires_at: '2098-01-02T03:04:05Z' }, { 'if-match': headers.etag ?? '' })).status).toBe(412);
    expect((await slice.ask('GET', url)).headers.etag).toBe('"f3c1e3df86e672b4c35511f1f15fe228fbdd7389522058d9d4e1aa88f6bb5507"');
    // As in Incus, these succeed without effect.
    await done(slice.ask('PUT', url, {}));
    await done(slice.ask('PUT', url, { expires_at: null }));
    expect((await snapshot('snap0')).expires_at).toBe('2099-01-02T03:04:05Z');
    await done(slice.ask('PATCH', url, { expires_at: '0001-01-01T00:00:00Z' }));
    expect((await snapshot('snap0')).expires_at).toBe('0001-01-01T00:00:00Z');
  });

  test('deleting the last one removes the directory and the symlink', async () => {
    await take();
    await take();
    await done(slice.ask('DELETE', `${C1}/snapshots/snap0`));
    expect([await names(), existsSync(copyOf('snap0')), existsSync(link())]).toEqual([['snap1'], false, true]);
    await done(slice.ask('DELETE', `${C1}/snapshots/snap1`));
    expect([await names(), existsSync(copyOf('.')), existsSync(link())]).toEqual([[], false, false]);
    expect((await slice.ask('DELETE', `${C1}/snapshots/snap1`)).status).toBe(404);
    expect(slice.local.journal.list()).toEqual([]);
  });

  test('snapshots are renamed and deleted with their instance', async () => {
    await take();
    await take();
    await done(slice.ask('POST', C1, { name: 'c2' }));
    expect(await names('/1.0/instances/c2')).toEqual(['snap0', 'snap1']);
    expect([existsSync(copyOf('snap0')), existsSync(join(slice.dir, 'containers-snapshots/c2/snap0')), existsSync(link())]).toEqual([
      false,
      true,
      false,
    ]);
    await done(slice.ask('DELETE', '/1.0/instances/c2'));
    expect(slice.actions().slice(-3)).toEqual([
      'instance-snapshot-deleted /1.0/instances/c2/snapshots/snap1',
      'instance-snapshot-deleted /1.0/instances/c2/snapshots/snap0',
      'instance-deleted /1.0/instances/c2',
    ]);
    expect(existsSync(join(slice.dir, 'storage-pools/pool/containers-snapshots/c2'))).toBe(false);
    await create('c1');
  });
});

describe('restoring', () => {
  test('disk only: files come back, configuration stays', async () => {
    write('then');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'then' } });
    await take();
    write('now');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'now' }, description: 'now' });
    const before = (await slice.ok('GET', C1)) as Instance;
    const both = await slice.ask('PUT', C1, { restore: 'snap0', disk_only: true, stateful: true });
    expect([both.status, read()]).toEqual([400, 'now']);
    await done(slice.ask('PUT', C1, { restore: 'snap0', disk_only: true }));
    const after = (await slice.ok('GET', C1)) as Instance;
    expect([read(), after.config['user.a'], after.description]).toEqual(['then', 'now', 'now']);
    expect(after.config['volatile.uuid.generation']).not.toBe(before.config['volatile.uuid.generation']);
  });

  test('brings back files, configuration, devices and description, with a new generation ID', async () => {
    write('then');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'then' }, description: 'then' });
    await take();
    const before = (await slice.ok('GET', C1)) as Instance;
    write('now');
    await slice.ok('PATCH', C1, { config: { 'user.a': 'now', 'user.b': 'now' }, description: 'now', devices: { none: { type: 'none' } } });
    await restore('snap0');
    const after = (await slice.ok('GET', C1)) as Instance;
    expect(read()).toBe('then');
    const { 'volatile.uuid.generation': generation, ...config } = after.config;
    const { 'volatile.uuid.generation': former, ...rest } = before.config;
    expect([config, after.devices, after.description]).toEqual([rest, {}, 'then']);
    expect(generation).not.toBe(former);
    expect(slice.events.at(-1)?.lifecycle).toMatchObject({ action: 'instance-restored', context: { snapshot: 'c1/snap0' } });
    await restore('c1/snap0');
    expect(slice.local.journal.list()).toEqual([]);
  });

  test('stops and starts a running instance', async () => {
    write('then');
    await take();
    write('now');
    await setState('start');
    await restore('snap0');
    const after = (await slice.ok('GET', C1)) as Instance;
    expect([read(), after.status, after.config['volatile.last_state.power']]).toEqual(['then', 'Running', 'RUNNING']);
  });

  test('ignores the power state stored in the snapshot', async () => {
    await setState('start');
    await take();
    await setState('stop');
    await restore('snap0');
    expect(((await slice.ok('GET', C1)) as Instance).config['volatile.last_state.power']).toBe('STOPPED');
  });

  test('that fails changes nothing, and starts a running instance again', async () => {
    write('then');
    await take();
    write('now');
    await setState('start');
    slice.pools.failNext('restoreSnapshot', new Fault('internal', 'disk full'));
    expect(await slice.outcome(await slice.ask('PUT', C1, { restore: 'snap0' }))).toBe('disk full');
    expect([read(), ((await slice.ok('GET', C1)) as Instance).status]).toEqual(['now', 'Running']);
    expect(slice.local.journal.list()).toEqual([]);
  });

  test('is refused for invalid requests', async () => {
    await take();
    expect(await slice.outcome(await slice.ask('PUT', C1, { restore: 'nope' }))).toBe('Snapshot c1/nope does not exist');
    expect(await slice.outcome(await slice.ask('PUT', C1, { restore: 'c2/snap0' }))).toBe('Snapshot c2/snap0 does not exist');
    expect(await slice.outcome(await slice.ask('PUT', C1, { restore: 'snap0', stateful: true }))).toContain('snapshot is stateless');
    const patched = await slice.ask('PATCH', C1, { restore: 'snap0' });
    expect([patched.status, patched.error]).toEqual([400, "Can't call PATCH in restore mode"]);
  });
});

test('an image can be made of a snapshot, whether or not its instance runs', async () => {
  write('then');
  await take();
  write('now');
  await setState('start');
  const published = await slice.ask('POST', '/1.0/images', {
    source: { type: 'snapshot', name: 'c1/snap0' },
    compression_algorithm: 'none',
  });
  expect(await slice.outcome(published)).toBe('');
  const [url] = (await slice.ok('GET', '/1.0/images')) as string[];
  const image = slice.file('images', url?.split('/').at(-1) ?? '');
  expect([image.includes('rootfs/file'), image.includes('then'), image.includes('now')]).toEqual([true, true, false]);
  const refused = await slice.ask('POST', '/1.0/images', { source: { type: 'snapshot', name: 'c1/nope' } });
  expect(await slice.outcome(refused)).toBe(
    'Failed to fetch snapshot "nope" of instance "c1" in project "default": Instance_snapshot not found',
  );
});

test('a start takes a snapshot when the schedule says so', async () => {
  await slice.ok('PATCH', C1, { config: { 'snapshots.schedule': '@startup, @daily' } });
  await setState('start');
  await setState('restart');
  expect(await names()).toEqual(['snap0', 'snap1']);
});

/** Each test builds the leftovers of a crash by hand. The next daemon must repair them. */
describe('after a crash', () => {
  const note = { pool: 'pool', project: 'default', name: 'c1', type: 'container' };
  const restart = async (): Promise<void> => {
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect(slice.local.journal.list()).toEqual([]);
  };

  test('a snapshot directory without rows is removed, and one with rows is kept', async () => {
    await take({ name: 'kept' });
    mkdirSync(copyOf('half'), { recursive: true });
    slice.leaveRecord(note, { snapshot: 'half' });
    slice.leaveRecord(note, { snapshot: 'kept' });
    await restart();
    expect([await names(), existsSync(copyOf('half')), existsSync(copyOf('kept'))]).toEqual([['kept'], false, true]);
  });

  test('a snapshot whose rows are gone loses its files', async () => {
    await take();
    slice.leaveRecord(note, { snapshot: 'snap0' });
    await slice.store.transaction(async (tx) => void tx.run('DELETE FROM instances_snapshots'));
    await restart();
    expect([await names(), existsSync(copyOf('.')), existsSync(link())]).toEqual([[], false, false]);
  });

  test('a renamed snapshot gets the name in its row', async () => {
    await take({ name: 'a' });
    slice.leaveRecord(note, { kind: 'rename', snapshot: 'a', value: 'b' });
    renameSync(copyOf('a'), copyOf('b'));
    await restart();
    expect([await names(), existsSync(copyOf('a')), existsSync(copyOf('b'))]).toEqual([['a'], true, false]);
  });

  test('a renamed instance gets the name in its row, with its snapshots and symlinks', async () => {
    write('mine');
    await take();
    slice.leaveRecord(note, { kind: 'rename', value: 'c2' });
    renameSync(volume(), join(slice.dir, 'storage-pools/pool/containers/c2'));
    await restart();
    expect([read(), existsSync(copyOf('snap0')), existsSync(join(slice.dir, 'containers/c2'))]).toEqual(['mine', true, false]);
    await restore('snap0');
    slice.leaveRecord(note, { kind: 'rename', value: 'c2' });
    await slice.store.transaction(async (tx) => {
      tx.run("UPDATE instances SET name = 'c2' WHERE name = 'c1'");
      tx.run("UPDATE storage_volumes SET name = 'c2' WHERE name = 'c1'");
    });
    await restart();
    expect(existsSync(join(slice.dir, 'containers/c2/rootfs/file'))).toBe(true);
    expect([existsSync(join(slice.dir, 'containers-snapshots/c2/snap0')), existsSync(link())]).toEqual([true, false]);
    await done(slice.ask('DELETE', '/1.0/instances/c2'));
  });

  test('an uncommitted restore is undone, and a committed one is kept', async () => {
    write('now');
    await take();
    const former = `${volume()}.former`;
    const replaceByHand = (): void => {
      renameSync(volume(), former);
      mkdirSync(volume('rootfs'), { recursive: true });
      write('restored');
    };
    replaceByHand();
    slice.leaveRecord(note, { kind: 'restore', value: 'a generation that was never stored' });
    await restart();
    expect([read(), existsSync(former)]).toEqual(['now', false]);
    replaceByHand();
    const { config } = (await slice.ok('GET', C1)) as Instance;
    slice.leaveRecord(note, { kind: 'restore', value: config['volatile.uuid.generation'] ?? '' });
    await restart();
    expect([read(), existsSync(former)]).toEqual(['restored', false]);
  });
});
