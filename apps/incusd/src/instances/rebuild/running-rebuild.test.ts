import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { ImageUpdate } from '@incus/api/images/image-updates.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { unified } from '../../../../../test/fixtures/images-slice.js';
import { StreamTree } from '../../../../../test/fixtures/stream-server.js';
import { until } from '../../../../../test/fixtures/until.js';
import type { Caller } from '../../core/access/caller.js';
import { Trial } from '../core/trial.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { UpdateGates } from '../ports/update-gates.js';
import { TrialRuns } from './trial-runs.js';

let slice: DaemonSlice;
let tree: StreamTree;
let versions = 0;
beforeAll(async () => {
  [slice, tree] = await Promise.all([DaemonSlice.start(), StreamTree.start()]);
  await slice.addPool();
  publish();
  const config = { 'healthcheck.command': 'true', 'healthcheck.interval': '100ms', 'healthcheck.retries': '1', 'boot.autorestart': 'true' };
  await done(slice.ask('POST', '/1.0/instances', { name: 'web', source: source(), config, start: true }));
  await done(slice.ask('POST', '/1.0/instances/web/snapshots', { name: 'kept' }));
  slice.get(TrialRuns).shortestRunMs = 0;
  writeFileSync(marker(), 'old files');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => Promise.all([slice.dispose(), tree.stop()]));

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;
const source = (): object => ({ type: 'image', server: tree.url, protocol: 'simplestreams', certificate: tree.certificate, alias: 'busy' });
const publish = (): string => Object.values(tree.offer({ [`2026010${++versions}_0000`]: { metadata: unified(`v${versions}`) } })).join();
const update = (fields: object = { x_discard: ['/'] }): Promise<Answer> =>
  slice.ask('POST', '/1.0/instances/web/rebuild', { source: source(), x_update: true, ...fields });
const shown = (): Promise<Instance> => slice.ok('GET', '/1.0/instances/web');
const updates = (query = ''): Promise<ImageUpdate[]> => slice.ok('GET', `/1.0/x-image-updates?${query}`);
const marker = (): string => join(slice.dir, 'containers/web/marker');
const runningImage = (): string | undefined => driver().specs.get('web')?.config['volatile.base_image'];

/** Calls `act` instead of each health check of the new version. */
function onCheckOf(fingerprint: string, act: () => Promise<never>): void {
  const exec = driver().exec.bind(driver());
  jest.spyOn(driver(), 'exec').mockImplementation((...args) => (runningImage() === fingerprint ? act() : exec(...args)));
}

const ending = (target: 'stop' | 'reboot') => async (): Promise<never> => {
  driver().end('web', target);
  throw new Error('gone');
};

async function expectUnchanged(before: Instance): Promise<void> {
  const { status, config } = await shown();
  const steady = ({ 'volatile.last_state.ready': _ready, ...rest }: Instance['config']): object => rest;
  expect([status, steady(config), readFileSync(marker(), 'utf8')]).toEqual(['Running', steady(before.config), 'old files']);
  expect([runningImage(), slice.local.journal.list()]).toEqual([before.config['volatile.base_image'], []]);
  expect(readdirSync(join(slice.dir, 'storage-pools/pool/containers'))).toEqual(['web']);
}

const FULL = new Fault('internal', 'No space left on device');
test.each<[string, (fingerprint: string) => void]>([
  ['did not start: no init', () => driver().failNext('start', new Error('no init'))],
  ['the new version exited', (image) => onCheckOf(image, ending('stop'))],
  ['keeps rebooting', (image) => onCheckOf(image, ending('reboot'))],
  ['is unhealthy: broken', (image) => onCheckOf(image, () => Promise.reject(new Error('broken')))],
  ['The previous version runs again', () => slice.pools.failNext('replaceVolume', FULL)],
])('the old version comes back after an update that ends with "%s"', async (message, spoil) => {
  const before = await shown();
  spoil(publish());
  expect(await slice.outcome(await update())).toContain(message);
  await expectUnchanged(before);
});

test('the update of a system container is refused unless the request gives up its root disk', async () => {
  const before = await shown();
  publish();
  expect((await update({})).error).toMatch(/"web" would erase its root disk.* --discard \/$/);
  await expectUnchanged(before);
});

test('a rollback says so if the previous version does not work either', async () => {
  const before = await shown();
  publish();
  const exec = jest.spyOn(driver(), 'exec');
  jest.spyOn(driver(), 'start').mockImplementationOnce(() => {
    exec.mockRejectedValue(new Error('broken'));
    throw new Error('no init');
  });
  expect(await slice.outcome(await update())).toContain('The previous version is back, but is unhealthy');
  exec.mockRestore();
  await expectUnchanged(before);
});

const power = async (action: string): Promise<string> =>
  slice.outcome(await slice.ask('PUT', '/1.0/instances/web/state', { action, force: true }));

test('after a failed rollback, the instance starts only on its previous files', async () => {
  const before = await shown();
  publish();
  driver().failNext('start', new Error('no init'));
  const undo = jest
    .spyOn(slice.get<InstanceVolumeSnapshots>(InstanceVolumeSnapshots.token as never), 'undoRestore')
    .mockRejectedValue(FULL);
  expect(await slice.outcome(await update())).toContain('no init');
  expect(await power('start')).toContain('An earlier update of "web" could not be completed: No space');
  undo.mockRestore();
  expect(await power('start')).toBe('');
  await expectUnchanged(before);
});

test('the files of a new version that cannot be stopped stay until it has ended', async () => {
  const before = await shown();
  onCheckOf(publish(), () => {
    jest.spyOn(slice.get(TrialRuns), 'stop').mockRejectedValue(new Error('stuck'));
    return Promise.reject(new Error('broken'));
  });
  expect(await slice.outcome(await update())).toContain('is unhealthy');
  jest.restoreAllMocks();
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/web/snapshots', { name: 'no' }))).toContain('Stop it');
  expect(await power('restart')).toBe('');
  await expectUnchanged(before);
});

test('a cancel brings the old version back', async () => {
  const [before, image] = [await shown(), publish()];
  onCheckOf(image, () => new Promise(() => undefined));
  const answer = await update();
  await until(() => runningImage() === image, 3_000, 'the new version');
  await slice.ok('DELETE', answer.operation);
  await slice.outcome(answer);
  await expectUnchanged(before);
});

test('an update takes the newest image although an older one is cached, and keeps snapshots', async () => {
  const image = publish();
  expect(await updates()).toMatchObject([{ name: 'web', status: 'available', fingerprint: image, source: { alias: 'busy' } }]);
  await done(update());
  const { status, config } = await shown();
  expect([status, config['volatile.base_image'], config['volatile.apply_template']]).toEqual(['Running', image, undefined]);
  expect(readdirSync(join(slice.dir, 'containers/web'))).not.toContain('marker');
  expect(await slice.ok('GET', '/1.0/instances/web/snapshots')).toHaveLength(1);
  expect(await updates('name=web')).toMatchObject([{ status: 'current' }]);
});

test('in a shared pool, a failed removal of the previous version is repeated while the new one runs', async () => {
  const image = publish();
  jest.spyOn(slice.get<InstanceVolumes>(InstanceVolumes.token as never), 'isShared').mockReturnValue(true);
  jest.spyOn(slice.pools.volumes, 'finishRestore').mockRejectedValueOnce(FULL).mockRejectedValueOnce(FULL);
  expect(await slice.outcome(await update())).toContain('No space');
  await until(() => slice.local.journal.list().length === 0, 20_000, 'the removal');
  expect(runningImage()).toBe(image);
});

test('a rollback takes the volumes back, and the instance is closed to its clients until then', async () => {
  const volume = '/1.0/storage-pools/pool/volumes/custom/tables';
  const schema = join(slice.dir, 'storage-pools/pool/custom/default_tables/schema');
  const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'web'));
  const isClosed = (): boolean => slice.get(InstanceRuntime).withClosedRoutes.has(id);
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'tables' });
  await slice.ok('PATCH', '/1.0/instances/web', { devices: { tables: { type: 'disk', pool: 'pool', source: 'tables', path: '/db' } } });
  writeFileSync(schema, '1');
  onCheckOf(publish(), () => {
    writeFileSync(schema, '2');
    return Promise.reject(new Error(isClosed() ? 'closed' : 'open'));
  });
  expect(await slice.outcome(await update())).toMatch(/unhealthy: closed.*runs again. Rolled back with it: volume pool\/tables/);
  expect([readFileSync(schema, 'utf8'), isClosed()]).toEqual(['1', false]);
  jest.restoreAllMocks();
  jest.spyOn(slice.get(UpdateGates), 'obstacleOf').mockReturnValueOnce('uses the network of the host');
  expect(await slice.outcome(await update())).toContain('Stop the instance, take snapshots');
  await done(update());
  expect(await slice.ok('GET', `${volume}/snapshots`)).toEqual([expect.stringContaining('rolled-back-')]);
});

test('a VM whose agent does not answer has not booted', async () => {
  await done(slice.ask('POST', '/1.0/instances', { name: 'vm', type: 'virtual-machine', source: { type: 'none' }, start: true }));
  const vm = slice.store.readNow((view) => getInstance(view, 'default', 'vm'));
  const runs = slice.get(TrialRuns);
  const machines = slice.get(InstanceRuntime).driver('virtual-machine');
  const state = machines.state.bind(machines);
  const caller = { project: 'default', signal: new AbortController().signal } as Caller;
  const attempt = (): Promise<void> => runs.attempt(caller, vm, new Trial({}, vm.devices, 1), caller.signal).finally(() => runs.end(vm));
  await attempt();
  jest.spyOn(machines, 'state').mockImplementation(async (...args) => ({ ...(await state(...args)), processes: -1 }));
  await expect(attempt()).rejects.toThrow('has not booted: its agent did not answer within 1 s');
});

test('with start protection, an update is refused before the instance is stopped', async () => {
  const protect = (value: string): Promise<void> =>
    slice.ok('PATCH', '/1.0/instances/web', { config: { 'security.protection.start': value } });
  await protect('true');
  const before = runningImage();
  publish();
  expect(await slice.outcome(await update())).toContain('Instance has startup protection enabled');
  expect([(await shown()).status, runningImage()]).toEqual(['Running', before]);
  await protect('');
});

test('an update that would delete the data in a VOLUME of the image is refused until the request names each path', async () => {
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'data' });
  const disk = { type: 'disk', pool: 'pool', source: 'data' };
  const devices = { kept: { ...disk, path: '/kept' }, off: { ...disk, path: '/off', attached: 'false' } };
  const config = { 'image.oci.volumes': '/data/:/kept/db:/off' };
  await done(slice.ask('POST', '/1.0/instances', { name: 'db', source: { type: 'none' }, config, devices }));
  const discarding = (...paths: string[]): Promise<Answer> =>
    slice.ask('POST', '/1.0/instances/db/rebuild', { source: source(), x_update: true, x_discard: paths });
  expect((await discarding()).error).toMatch(/"db" would delete the data in \/data\/, \/off: .* --discard \/data\/ --discard \/off$/);
  expect((await discarding('/data')).error).toContain('would delete the data in /off:');
  await done(discarding('/data', '/off'));
});

test('a running application is not updated while a rollback could not restore a volume that it writes', async () => {
  const devices = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
  await done(slice.ask('POST', '/1.0/instances', { name: 'app', source: source(), devices, start: true }));
  await slice.ok('PATCH', '/1.0/instances/app', { config: { 'volatile.container.oci': 'true' } });
  publish();
  const answer = await slice.ask('POST', '/1.0/instances/app/rebuild', { source: source(), x_update: true });
  expect(await slice.outcome(answer)).toContain('a rollback could not restore volume pool/data');
  expect(await slice.ok('GET', '/1.0/instances/app')).toMatchObject({ status: 'Running' });
});

test('a source that the project may not use is not asked', async () => {
  const config = { restricted: 'true', 'restricted.images.servers': 'images.example.invalid' };
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config });
  await slice.ok('PUT', '/1.0/profiles/default?project=tenant', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  const keys = { 'image.x_server': tree.url, 'image.x_protocol': 'simplestreams', 'image.x_alias': 'busy' };
  await done(slice.ask('POST', '/1.0/instances?project=tenant', { name: 'forged', source: { type: 'none' }, config: keys }));
  tree.asked.length = 0;
  expect(await updates('project=tenant')).toMatchObject([{ status: 'unknown', error: expect.stringContaining("isn't allowed") }]);
  expect(tree.asked).toEqual([]);
});
