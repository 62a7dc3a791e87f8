/** What the checkpoint of an update holds, on fake drivers. */
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { WriterHolds } from '../instances/snapshots/writer-holds.js';
import { testIf } from '../../../../test/fixtures/skip.js';
import { until } from '../../../../test/fixtures/until.js';
import { VolumeInstants } from '../storage/custom-volumes/volume-instants.js';
import { VolumeLocks } from '../storage/custom-volumes/volume-locks.js';
import { PoolMounts } from '../storage/pools/pool-mounts.js';
import { InstanceVolumesService } from '../storage/instance-volumes/instance-volumes.service.js';
import { HostPathCopies } from './apply/updates/host-path-copies.js';

// A copy of a host path waits for all writes to the file system.
jest.setTimeout(120_000);

const asRoot = testIf(process.geteuid?.() === 0, 'needs root to copy a host path');

const ON_VOLUME = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
const BROKEN = { 'limits.kernel.nofile': '200' };
const INCLUDED = { 'source.backup': 'true' };

let slice: DaemonSlice;

const host = (path = ''): string => join(slice.dir, 'host', path);
const bind = (name: string, options = {}) => ({
  [name.replace('/', '-')]: { type: 'disk', source: host(name), path: `/${name}`, ...options },
});
const service = (name: string, devices: object, config = {}) => ({
  kind: 'instance',
  name,
  state: 'running',
  restart: true,
  devices,
  config,
});
const stack = (...services: object[]) => ({
  set: 'compose.shop',
  merge: true,
  objects: [{ kind: 'volume', name: 'data', pool: 'pool', config: { size: '1GiB' } }, ...services],
});
const apply = async (...services: object[]): Promise<string> => slice.outcome(await slice.ask('POST', '/1.0/x-apply', stack(...services)));
const notesOf = async (...services: object[]): Promise<string> =>
  (await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', stack(...services))).notes.map(({ message }) => message).join('\n');
const rollBack = async (): Promise<string> => slice.outcome(await slice.ask('POST', '/1.0/x-stacks/shop', { action: 'rollback' }));

/** The next start of `app` runs `damage`, and fails. */
function failApp(damage = (): void => undefined): void {
  const driver = slice.get(InstanceRuntime).driver('container') as FakeDriver;
  const start = driver.start.bind(driver);
  const spy = jest.spyOn(driver, 'start').mockImplementation(async (...args) => {
    if (args[0].name !== 'app') return start(...args);
    spy.mockRestore();
    damage();
    throw new Error('broken');
  });
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
beforeEach(() => {
  for (const name of ['data', 'media', 'other']) mkdirSync(host(name), { recursive: true });
});
afterEach(async () => {
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/x-stacks/shop?volumes=true'))).toBe('');
  rmSync(host(), { recursive: true });
});
afterAll(() => slice.dispose());

test.each([
  ['that the update restarts', BROKEN, 'Stopped'],
  ['that saves at its stop', { 'user.compose.checkpoint': 'stop' }, 'Stopped'],
  ['that is unchanged', {}, 'Frozen'],
])('a service %s is held before the snapshot of its volume', async (_, config, status) => {
  expect(await apply(service('db', ON_VOLUME), service('app', {}))).toBe('');
  let before: unknown;
  const instants = slice.get(VolumeInstants);
  jest.spyOn(instants, 'snapshot').mockImplementationOnce(async (...args) => {
    before = await slice.ok('GET', '/1.0/instances/db');
    return instants.snapshot(...args);
  });
  failApp();
  expect(await apply(service('db', ON_VOLUME, config), service('app', {}, BROKEN))).toContain('The stack is back');
  expect(before).toMatchObject({ status });
});

asRoot('a rollback brings included host paths back, keeps what it replaces, and names the others', async () => {
  const files = [host('data/table'), host('file'), host('other/table')];
  const writeAll = (text: string): void => {
    for (const file of files) writeFileSync(file, text);
  };
  const disks = (options: object) => ({
    ...bind('data', options),
    ...bind('file', options),
    ...bind('media'),
    ...bind('media/link', options),
  });
  writeAll('orders');
  symlinkSync(host('other'), host('media/link'));
  expect(await apply(service('app', disks({})))).toBe('');
  failApp(() => writeAll('damaged'));
  const error = await apply(service('app', disks({ 'source.backup': 'true' }), BROKEN));
  expect(error).toContain(`Not rolled back: host path ${host('media')}, host path ${host('media/link')}.`);
  expect(files.map((file) => readFileSync(file, 'utf8'))).toEqual(['orders', 'orders', 'damaged']);
  expect(readFileSync(join(/is in (\S+)\.$/.exec(error)?.[1] ?? '', host('data/table')), 'utf8')).toBe('damaged');
});

test('the plan names the drawbacks of a pool, and the host paths of a restricted project', async () => {
  const disks = { ...bind('other', { 'source.backup': 'true' }), data: { ...ON_VOLUME.data, path: '/var/lib/mysql' } };
  expect(await notesOf(service('app', disks))).toMatch(/does not enforce the size.*\n.*poor choice for a large database/);
  expect(await apply(service('app', disks))).toBe('');
  const allowed = { 'restricted.devices.disk': 'allow', 'restricted.snapshots': 'allow', 'restricted.containers.lowlevel': 'allow' };
  await slice.ok('PATCH', '/1.0/projects/default', { config: { restricted: 'true', ...allowed } });
  expect(await notesOf(service('app', disks, BROKEN))).toContain(`${host('other')}, because the project is restricted`);
  await slice.ok('PATCH', '/1.0/projects/default', { config: { restricted: 'false' } });
});

test('the snapshot of a volume freezes its writers only', async () => {
  expect(await apply(service('db', ON_VOLUME), service('app', { data: { ...ON_VOLUME.data, readonly: 'true' } }))).toBe('');
  const freeze = jest.spyOn(slice.get(InstanceRuntime).driver('container'), 'freeze');
  expect(await slice.outcome(await slice.ask('POST', '/1.0/storage-pools/pool/volumes/custom/data/snapshots', { name: 'one' }))).toBe('');
  expect(freeze.mock.calls.map(([{ name }]) => name)).toEqual(['db']);
});

test('backups.quiesce=false lets the writers run during a snapshot', async () => {
  const volume = '/1.0/storage-pools/pool/volumes/custom/data';
  expect(await apply(service('db', ON_VOLUME))).toBe('');
  await slice.ok('PATCH', volume, { config: { 'backups.quiesce': 'false' } });
  slice.events.length = 0;
  expect(await slice.outcome(await slice.ask('POST', `${volume}/snapshots`, { name: 'one' }))).toBe('');
  expect(slice.actions().join()).not.toContain('instance-paused');
});

async function interruptRestore(): Promise<void> {
  const disks = bind('data', INCLUDED);
  writeFileSync(host('data/table'), 'orders');
  expect(await apply(service('app', disks))).toBe('');
  expect(await apply(service('app', disks, BROKEN))).toBe('');
  jest.spyOn(slice.get(HostPathCopies), 'restore').mockImplementationOnce(async () => {
    rmSync(host('data/table'));
    throw new Error('interrupted');
  });
  expect(await rollBack()).toContain('interrupted');
}

const startApp = async (): Promise<string> => slice.outcome(await slice.ask('PUT', '/1.0/instances/app/state', { action: 'start' }));

asRoot('nothing starts on a half-filled host path, and an apply first restores it, also without the snapshots', async () => {
  await interruptRestore();
  expect(await startApp()).toContain('run "incus stack rollback shop"');
  for (const url of await slice.ok<string[]>('GET', '/1.0/instances/app/snapshots'))
    expect(await slice.outcome(await slice.ask('DELETE', url))).toBe('');
  expect(await apply(service('app', bind('data', INCLUDED)))).toBe('');
  expect(readFileSync(host('data/table'), 'utf8')).toBe('orders');
});

asRoot('a rollback ends a restore whose copy is gone, and starts nothing', async () => {
  await interruptRestore();
  rmSync(join(slice.dir, 'stack-data'), { recursive: true });
  expect(await apply(service('app', bind('data', INCLUDED)))).toContain('run "incus stack rollback"');
  expect(await rollBack()).toBe('');
  expect(await startApp()).toBe('');
});

asRoot('a stack goes down although the copy for its restore is gone', async () => {
  await interruptRestore();
  rmSync(join(slice.dir, 'stack-data'), { recursive: true });
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/x-stacks/shop'))).toBe('');
});

test('a rollback starts what the client has stopped for the update', async () => {
  expect(await apply({ ...service('app', {}), state: 'stopped' })).toBe('');
  failApp();
  const post = { ...stack(service('app', {}, BROKEN)), stopped: ['app'] };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/x-apply', post))).toContain('back as it was');
  expect(await slice.ok('GET', '/1.0/instances/app')).toMatchObject({ status: 'Running' });
});

test('a store and its follower stop after the snapshots of root disks', async () => {
  const db = service('db', ON_VOLUME, { 'user.compose.checkpoint': 'stop' });
  const side = { ...service('side', {}), depends_on: ['db'], restarts_with: ['db'] };
  expect(await apply(db, side, service('app', {}))).toBe('');
  slice.events.length = 0;
  failApp();
  expect(await apply(db, side, service('app', {}, BROKEN))).toContain('The stack is back');
  expect(slice.actions().join()).toMatch(
    /instance-snapshot-created.*shutdown[^,]*side.*shutdown[^,]*db.*volume-snapshot-created.*started[^,]*db.*started[^,]*side.*restored/,
  );
});

test('a host path with an excluded read-only disk in it is left out', async () => {
  mkdirSync(host('data/films'));
  const disks = { ...bind('data', INCLUDED), ...bind('data/films', { readonly: 'true', 'source.backup': 'false' }) };
  expect(await apply(service('app', disks))).toBe('');
  expect(await notesOf(service('app', disks, BROKEN))).toContain(`${host('data/films')} has source.backup=false`);
});

test('an instance is a writer of its volume while it starts', async () => {
  expect(await apply({ ...service('app', ON_VOLUME), state: 'stopped' })).toBe('');
  const writersOf = jest.spyOn(slice.get(WriterHolds), 'writersOf');
  expect(await slice.outcome(await slice.ask('POST', '/1.0/storage-pools/pool/volumes/custom/data/snapshots', { name: 'one' }))).toBe('');
  const [volume] = writersOf.mock.calls[0]!;
  let writers = slice.get(WriterHolds).writersOf(volume).here;
  expect(writers).toEqual([]);
  failApp(() => (writers = slice.get(WriterHolds).writersOf(volume).here));
  expect(await slice.outcome(await slice.ask('PUT', '/1.0/instances/app/state', { action: 'start' }))).toContain('broken');
  expect(writers).toMatchObject([{ name: 'app' }]);
});

test('a start waits for the snapshot of its volume', async () => {
  expect(await apply({ ...service('app', ON_VOLUME), state: 'stopped' })).toBe('');
  const admit = jest.spyOn(slice.get(VolumeLocks).newWriters, 'admit');
  const start = jest.spyOn(slice.get(InstanceRuntime).driver('container'), 'start');
  const { snapshots } = slice.get(PoolMounts).usable('pool').driver;
  const create = snapshots.create.bind(snapshots);
  let started: Promise<string> | undefined;
  jest.spyOn(snapshots, 'create').mockImplementationOnce(async (...args) => {
    started = slice.outcome(await slice.ask('PUT', '/1.0/instances/app/state', { action: 'start' }));
    await until(() => admit.mock.calls.length > 0, 30_000, 'the start to reach the volume');
    await create(...args);
    expect(await Promise.race([admit.mock.results[0]?.value, Promise.resolve('waiting')])).toBe('waiting');
    expect(start).not.toHaveBeenCalled();
  });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/storage-pools/pool/volumes/custom/data/snapshots', { name: 'one' }))).toBe('');
  expect(await started).toBe('');
});

test('a snapshot does not wait for a start that has to fill the volume', async () => {
  expect(await apply({ ...service('app', ON_VOLUME), state: 'stopped' })).toBe('');
  const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'app'));
  const volume = { pool: 'pool', project: 'default', name: 'data', isWhole: false, instanceId: id };
  const run = jest.fn(async () => true);
  const fill = (): Promise<void> => slice.get(InstanceVolumesService).fillOnce(volume, () => ({ isDone: async () => false, run }));
  let started: Promise<void> | undefined;
  jest.spyOn(slice.get(WriterHolds), 'isAttached').mockImplementationOnce(() => {
    started = slice.get(InstanceRuntime).exclusiveSoon(id, 'start', fill);
    return true;
  });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/storage-pools/pool/volumes/custom/data/snapshots', { name: 'one' }))).toBe('');
  await started;
  expect(run).toHaveBeenCalled();
});
