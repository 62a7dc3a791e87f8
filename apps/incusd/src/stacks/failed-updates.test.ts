/** Which data the automatic rollback of an update restores, on fake drivers. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { Skopeo } from '@incus/drivers/image/oci/skopeo.js';
import type { InstanceEnds } from '@incus/api/instances/instance-end.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import type { Stack } from '@incus/api/server/stack.js';
import { listGatedInstances } from '@incus/db/repositories/stacks/stack-gates.repository.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { testIf } from '../../../../test/fixtures/skip.js';
import { until } from '../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { ObjectHolds } from '../core/workflows/object-holds.js';
import { UpdateGates } from '../instances/ports/update-gates.js';
import { ApplyPlanner } from './apply/apply-planner.js';
import { MemberCheckpoints } from './apply/updates/member-checkpoints.js';

jest.setTimeout(120_000);

const asRoot = testIf(process.geteuid?.() === 0, 'needs root to copy a host path');

const STACK = '/1.0/x-stacks/shop';
const VOLUMES = ['orders', 'jobs'];
const NEW = { 'limits.kernel.nofile': '200' };

type Changes = Readonly<Record<string, object>>;

let slice: DaemonSlice;

const disk = (source: string) => ({ [source]: { type: 'disk', pool: 'pool', source, path: `/${source}` } });
const SERVICES = {
  db: { devices: disk('orders') },
  web: { depends_on: ['db'], config: { 'ingress.routes': 'shop.test:80' } },
  worker: { devices: disk('jobs') },
};

function shop(changes: Changes = {}): object {
  const services = Object.entries<object>({ ...SERVICES, ...changes }).map(([name, fields]) => ({
    kind: 'instance',
    name,
    state: 'running',
    restart: true,
    ...(SERVICES as Changes)[name],
    ...fields,
  }));
  return { set: 'compose.shop', merge: true, objects: [...VOLUMES.map((name) => ({ kind: 'volume', name, pool: 'pool' })), ...services] };
}

const apply = async (changes?: Changes): Promise<string> => slice.outcome(await slice.ask('POST', '/1.0/x-apply', shop(changes)));
const rollBack = async (): Promise<string> => slice.outcome(await slice.ask('POST', STACK, { action: 'rollback' }));
const notesOf = async (changes: Changes): Promise<string> =>
  (await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', shop(changes))).notes.map((one) => `${one.name}: ${one.message}`).join('\n');
const table = (volume: string): string => join(slice.dir, `storage-pools/pool/custom/default_${volume}/table`);
const data = (): string[] => VOLUMES.map((volume) => readFileSync(table(volume), 'utf8'));
const statusOf = async (name: string): Promise<string> => (await slice.ok<Instance>('GET', `/1.0/instances/${name}`)).status;
const stopped = (): string[] => [...new Set(slice.actions().flatMap((one) => /^instance-shutdown.*\/(\w+)$/.exec(one)?.[1] ?? []))].sort();
const reasonsOf = async (name: string): Promise<string[]> =>
  (await slice.ok<InstanceEnds>('GET', `/1.0/x-instance-ends/${name}`)).ends.map(({ reason }) => reason);
const snapshotsOf = (volume: string): Promise<string[]> => slice.ok('GET', `/1.0/storage-pools/pool/volumes/custom/${volume}/snapshots`);

function write(text: string): void {
  for (const volume of VOLUMES) writeFileSync(table(volume), text);
}

async function deploy(changes?: Changes): Promise<void> {
  expect(await apply(changes)).toBe('');
  write('before');
  slice.events.length = 0;
}

/** The next start of the service runs `during`, and fails. */
function fail(name: string, during: () => unknown = () => write('during')): void {
  const driver = slice.get(InstanceRuntime).driver('container');
  const start = driver.start.bind(driver);
  const spy = jest.spyOn(driver, 'start').mockImplementation(async (...args) => {
    if (args[0].name !== name) return start(...args);
    spy.mockRestore();
    await during();
    throw new Error('broken');
  });
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterEach(async () => {
  jest.restoreAllMocks();
  expect(await slice.outcome(await slice.ask('DELETE', `${STACK}?volumes=true`))).toBe('');
});
afterAll(() => slice.dispose());

test('unchanged services run on and keep their data, until the command in the error rewinds it', async () => {
  await deploy();
  const changes = { worker: { config: NEW } };
  expect(await notesOf(changes)).toMatch(/restores volume pool\/jobs\. .*\n.*keeps all writes to volume pool\/orders/);
  fail('worker');
  expect(await apply(changes)).toMatch(/Kept with all writes: volume pool\/orders\..*"incus stack rollback shop"/);
  expect([data(), stopped()]).toEqual([['during', 'before'], ['worker']]);
  expect(await slice.ok('GET', '/1.0/instances/worker/snapshots')).toEqual([]);
  write('after');
  expect([await rollBack(), data()]).toEqual(['', ['before', 'before']]);
  expect(await slice.ok('GET', STACK)).toMatchObject({ status: 'Running', checkpoint: null });
  expect(await reasonsOf('worker')).toEqual(['restore', 'update']);
});

test('the rollback point of the last success outlasts failed updates, and a success deletes theirs', async () => {
  await deploy();
  const good = { worker: { config: { 'limits.kernel.nofile': '100' } } };
  expect(await apply(good)).toBe('');
  const pointOf = async (): Promise<string | undefined> => (await slice.ok<Stack>('GET', STACK)).checkpoint?.snapshot;
  const point = await pointOf();
  const failUpdate = async (): Promise<void> => {
    fail('worker');
    expect(await apply({ worker: { config: NEW } })).toContain('Kept with all writes');
  };
  await failUpdate();
  await failUpdate();
  expect(await snapshotsOf('orders')).toHaveLength(2);
  expect([await rollBack(), await pointOf()]).toEqual(['', point]);
  await failUpdate();
  expect(await apply({ worker: { config: NEW } })).toBe('');
  expect((await snapshotsOf('orders')).filter((url) => url.includes('before-update'))).toEqual([
    expect.stringContaining((await pointOf())!),
  ]);
});

test('a service that only gets a setting while it runs keeps its data', async () => {
  await deploy();
  fail('worker');
  expect(await apply({ db: { config: { 'user.note': 'new' } }, worker: { config: NEW } })).toContain('Kept with all writes');
  expect(data()).toEqual(['during', 'before']);
});

test.each([
  ['database', 'db', { db: { config: NEW } }],
  ['migration', 'migrate', { worker: { config: NEW }, migrate: { state: 'once', depends_on: ['db'] } }],
  ['application that migrates its database', 'worker', { worker: { config: NEW, depends_on: ['db'] } }],
  [
    'application that names its database in a URL',
    'worker',
    { worker: { config: { ...NEW, 'environment.DATABASE': 'pg://app@db/shop' } } },
  ],
  ['application that names its database as a host', 'worker', { worker: { config: { ...NEW, 'environment.DB_HOST': 'db' } } }],
  ['worker of a database that asks for it', 'worker', { db: { config: { 'user.compose.rollback': 'restore' } }, worker: { config: NEW } }],
])('a failed %s is undone, and no route takes requests until then', async (_, name, changes) => {
  await deploy();
  expect(await notesOf(changes)).toContain('web: It stops until the changed services work');
  let during = '';
  fail(name, async () => {
    write('during');
    during = await statusOf('web');
  });
  expect(await apply(changes)).toContain('The restored data lacks all later writes');
  expect([during, data()[0], await statusOf('web')]).toEqual(['Stopped', 'before', 'Running']);
});

test('a service that has waited starts after the trial of the others', async () => {
  await deploy();
  const plan = jest.spyOn(slice.get(ApplyPlanner), 'plan');
  expect(await apply({ db: { config: NEW } })).toBe('');
  expect(slice.actions().join()).toMatch(/shutdown[^,]*web.*volume-snapshot-created.*started[^,]*db.*started[^,]*web/);
  expect(await slice.ok('GET', STACK)).toMatchObject({ status: 'Running' });
  expect(plan).toHaveBeenCalledTimes(1);
});

test('a service that a changed one needs does not wait', async () => {
  await deploy();
  expect(await notesOf({ db: { config: NEW }, worker: { config: NEW, depends_on: ['web'] } })).not.toContain('It stops');
});

test('the services in front of restored data are gated for the trial, and no longer after a failure or a success', async () => {
  const gated = (): string[] =>
    slice.store
      .readNow(listGatedInstances)
      .flatMap((instances) => instances.map(({ name }) => name))
      .sort();
  await deploy();
  expect(await notesOf({ worker: { config: NEW } })).toContain('has ended, worker take no requests');
  let during: string[] = [];
  fail('db', () => (during = gated()));
  expect(await apply({ db: { config: NEW } })).toContain('The restored data lacks all later writes.');
  expect([during, gated()]).toEqual([['db', 'web'], []]);
  expect([await apply({ db: { config: NEW } }), gated()]).toEqual(['', []]);
});

test('a rollback keeps all data if the trial needs a route, and the plan says so', async () => {
  await deploy();
  const withWorker = (config: object, ofWeb: object = {}): Promise<string> =>
    notesOf({ db: { config: NEW }, web: { config: { ...SERVICES.web.config, ...ofWeb } }, worker: { config, depends_on: ['web'] } });
  const url = { 'environment.URL': 'https://shop.test/login' };
  expect(await withWorker(url)).toMatch(/restores no data.*web has a route that/);
  expect(await withWorker({ 'healthcheck.command': 'wget https://shop.test' })).toContain('restores no data');
  expect(await withWorker(url, url)).not.toContain('restores no data');
});

test('a new image is refused while a failure would leave the old one on changed data', async () => {
  const media = { type: 'disk', source: '/srv/media', path: '/media', required: 'false' };
  await deploy({ web: { devices: { media } } });
  await slice.ok('PATCH', '/1.0/instances/web', { config: { 'user.apply.image': 'web:1' } });
  const registry = jest.spyOn(Skopeo.prototype, 'manifest').mockRejectedValue(new Fault('unavailable', 'needs the stored login'));
  const source = { type: 'image', protocol: 'oci', server: 'https://127.0.0.1:1', alias: 'web:2' };
  const errorsOf = async (web: object, others: Changes = {}, post: object = {}): Promise<string> => {
    const body = { ...shop({ ...others, web: { image: 'web:2', source, devices: { media }, ...web } }), ...post };
    return (await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', body)).errors.map(({ message }) => message).join();
  };
  const excluded = { devices: { media: { ...media, 'source.backup': 'false' } } };
  const needsRoute = { config: { ...SERVICES.web.config, 'healthcheck.command': 'wget https://shop.test' } };
  expect(await errorsOf({})).toContain('/srv/media is neither included in rollbacks nor excluded');
  expect([await errorsOf(excluded), await errorsOf({}, {}, { no_rollback: true })]).toEqual(['', '']);
  expect(await errorsOf({ ...excluded, ...needsRoute })).toMatch(/clients could write.*set user.compose.rollback=keep on db/);
  expect(await errorsOf({ ...excluded, ...needsRoute }, { db: { config: { 'user.compose.rollback': 'keep' } } })).toBe('');
  registry.mockRestore();
});

test('a database stops for the rollback point of its application, and is up again before that starts', async () => {
  await deploy();
  fail('worker');
  expect(await apply({ worker: { config: NEW, depends_on: ['db'] } })).toContain('The stack is back as it was');
  expect(slice.actions().join()).toMatch(/shutdown[^,]*db.*volume-snapshot-created.*started[^,]*db.*shutdown[^,]*db.*volume-restored/);
});

test('a client of restored data waits, and its queue goes back too', async () => {
  const cron = { depends_on: ['db', 'worker'] };
  await deploy({ cron });
  let during = '';
  fail('db', async () => {
    write('during');
    during = await statusOf('cron');
  });
  await apply({ cron, db: { config: NEW } });
  expect([during, data(), await statusOf('cron')]).toEqual(['Stopped', ['before', 'before'], 'Running']);
});

test('a service between two changed ones restarts in the order of the dependencies', async () => {
  const worker = { depends_on: ['web'] };
  await deploy({ worker });
  fail('worker', () => expect(slice.actions().join()).toMatch(/shutdown[^,]*web.*started[^,]*db.*started[^,]*web/));
  expect(await apply({ db: { config: NEW }, worker: { ...worker, config: NEW } })).toContain('broken');
});

test.each([
  ['may not stop', { config: { 'user.compose.checkpoint': 'freeze' } }],
  ['has a Unix socket', { devices: { ...disk('orders'), socket: { type: 'proxy', listen: 'unix:@db', connect: 'tcp:127.0.0.1:1' } } }],
])('the data of a database that %s is kept', async (_, db) => {
  await deploy({ db });
  fail('worker');
  expect(await apply({ db, worker: { config: NEW, depends_on: ['db'] } })).toMatch(/Kept with all writes: .*pool\/orders/);
  expect(data()[0]).toBe('during');
});

test('all data is kept if the firewall cannot be written', async () => {
  await deploy();
  jest.spyOn(slice.get(UpdateGates), 'confirm').mockRejectedValue(new Error('no nft'));
  fail('db');
  expect(await apply({ db: { config: NEW } })).toContain('Kept with all writes');
  expect(data()).toEqual(['during', 'during']);
});

test('a rollback whose previous version does not work says so, and the command fails', async () => {
  await deploy();
  fail('worker', () => fail('worker'));
  expect(await apply({ worker: { config: NEW } })).toMatch(/worker has a problem.*is back, but does not work/s);
  fail('db');
  expect(await rollBack()).toMatch(/db has a problem.*is back, but does not work/s);
});

test('user.compose.rollback=keep keeps the data of a changed service, and other values are refused', async () => {
  await deploy();
  const choosing = (value: string) => ({ db: { config: { ...NEW, 'user.compose.rollback': value } } });
  expect(await apply(choosing('never'))).toContain('Invalid value "never" of user.compose.rollback: use restore or keep');
  expect(await notesOf(choosing('keep'))).not.toContain('take no requests');
  fail('db');
  expect(await apply(choosing('keep'))).toContain('Kept with all writes');
  expect([data(), stopped()]).toEqual([['during', 'during'], ['db']]);
});

asRoot('the host path of an unchanged service is kept', async () => {
  const paths = [join(slice.dir, 'host/orders'), join(slice.dir, 'host/jobs')];
  const texts = (): string[] => paths.map((path) => readFileSync(join(path, 'table'), 'utf8'));
  const writeAll = (text: string): void => {
    for (const path of paths) writeFileSync(join(path, 'table'), text);
  };
  const [db, worker] = paths.map((source) => ({ devices: { host: { type: 'disk', source, path: '/host', 'source.backup': 'true' } } }));
  for (const path of paths) mkdirSync(path, { recursive: true });
  writeAll('before');
  await deploy({ db: db!, worker: worker! });
  fail('worker', () => writeAll('during'));
  expect(await apply({ db: db!, worker: { ...worker, config: NEW } })).toContain(`Kept with all writes: host path ${paths[0]}.`);
  expect(texts()).toEqual(['during', 'before']);
  expect([await rollBack(), texts()]).toEqual(['', ['before', 'before']]);
});

test('the writers resume when the member of the update is lost, and that checkpoint is not used', async () => {
  await deploy();
  const tasks = slice.get(MemberCheckpoints);
  const copy = tasks.copy.bind(tasks);
  let atFirst = '';
  jest.spyOn(tasks, 'copy').mockImplementationOnce(async (task) => {
    atFirst = await statusOf('db');
    const isLive = jest.spyOn(slice.get(ObjectHolds), 'isLive').mockReturnValue(false);
    await until(async () => (await statusOf('db')) === 'Running', 30_000, 'the writer to resume');
    isLive.mockRestore();
    return copy(task);
  });
  expect(await apply({ worker: { config: NEW } })).toMatch(/^Nothing was changed.*resumed too early/);
  expect([atFirst, await snapshotsOf('orders')]).toEqual(['Frozen', []]);
});
