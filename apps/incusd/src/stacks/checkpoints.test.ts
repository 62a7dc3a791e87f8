/** What the checkpoint of an update holds, on fake drivers. */
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';

// A copy of a host path waits for all writes to the file system.
jest.setTimeout(120_000);

const ON_VOLUME = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
const BROKEN = { 'limits.kernel.nofile': '200' };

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
  ['that the update restarts', BROKEN, 'instance-shutdown'],
  ['that saves at its stop', { 'user.compose.checkpoint': 'stop' }, 'instance-shutdown'],
  ['that is unchanged', {}, 'instance-paused'],
])('a service %s is held before the snapshot of its volume', async (_, config, action) => {
  expect(await apply(service('db', ON_VOLUME), service('app', {}))).toBe('');
  slice.events.length = 0;
  failApp();
  expect(await apply(service('db', ON_VOLUME, config), service('app', {}, BROKEN))).toContain('back as it was');
  const actions = slice.actions().filter((one) => /\/db$|volume-snapshot-created/.test(one));
  expect(actions.slice(0, 2)).toEqual([expect.stringContaining(action), expect.stringContaining('volume-snapshot-created')]);
});

test('a rollback brings included host paths back, keeps what it replaces, and names the others', async () => {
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
