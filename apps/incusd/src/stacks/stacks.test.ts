/** Stacks on fake drivers. `test/release/stacks.test.ts` runs Compose files in real containers. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Project } from '@incus/api/projects/project.js';
import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import type { Stack } from '@incus/api/server/stack.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { type Answer, DaemonSlice, type TlsClient } from '../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { PowerQueue } from '../instances/lifecycle/power-queue.js';

const STACK = '/1.0/x-stacks/shop';
const DATA = '/1.0/storage-pools/pool/volumes/custom/data';
const ROOT = { type: 'disk', path: '/', pool: 'pool' };

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'big', driver: 'dir' });
});
afterEach(async () => {
  jest.restoreAllMocks();
  const urls = (kind: string): Promise<string[]> => slice.ok('GET', `/1.0/${kind}`);
  const remove = async (url: string): Promise<void> => expect(await slice.outcome(await slice.ask('DELETE', url))).toBe('');
  for (const url of await urls('instances')) await remove(`${url}?x-force=true`);
  for (const url of await urls('x-stacks')) await remove(`${url}?volumes=true`);
  for (const pool of ['pool', 'big']) for (const url of await urls(`storage-pools/${pool}/volumes/custom`)) await slice.ok('DELETE', url);
  slice.events.length = 0;
});
afterAll(() => slice.dispose());

/** A key whose change needs a restart. */
const version = (value: string) => ({ 'limits.kernel.nofile': value });

const service = (name: string, fields: Partial<ApplyObject>): Partial<ApplyObject> => ({
  ...{ kind: 'instance', name, state: 'running', restart: true, exclusive: true },
  ...fields,
});

const shop = (release: string, ...more: Partial<ApplyObject>[]) => ({
  ...{ set: 'compose.shop', merge: true },
  objects: [
    { kind: 'volume', name: 'data', pool: 'pool' },
    service('db', { config: version(release), devices: { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } } }),
    service('web', { config: { ...version(release), [`user.only-${release}`]: 'true' }, depends_on: ['db'] }),
    ...more,
  ],
});

const begin = (post: object): Promise<Answer> => slice.ask('POST', '/1.0/x-apply', post);
const apply = async (post: object): Promise<string> => slice.outcome(await begin(post));
const act = async (action: string): Promise<string> => slice.outcome(await slice.ask('POST', STACK, { action }));
const show = (): Promise<Stack> => slice.ok('GET', STACK);
const instance = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;
const table = (snapshot?: string): string =>
  join(
    slice.dir,
    'storage-pools/pool',
    ...(snapshot === undefined ? ['custom/default_data'] : ['custom-snapshots/default_data', snapshot]),
    'table',
  );
const snapshotsOf = async (url: string): Promise<string[]> =>
  (await slice.ok<string[]>('GET', `${url}/snapshots`)).map((link) => link.split('/').at(-1) ?? '');
const releases = async (): Promise<string[]> =>
  (await slice.ok<Instance[]>('GET', '/1.0/instances?recursion=1')).map(
    ({ name, status, config }) => `${name} ${config['limits.kernel.nofile']} ${status}`,
  );

/** Both services run the new release, and the update waits for them. */
const onTrial = (release: string): Promise<unknown> =>
  until(async () => (await releases()).filter((one) => one.endsWith(`${release} Running`)).length >= 2, 20_000, 'the new release to run');

describe('a stack', () => {
  beforeEach(async () => {
    expect(await apply(shop('100'))).toBe('');
    writeFileSync(table(), 'orders');
  });

  test('stops and starts in the order of its dependencies, and goes down without its volumes', async () => {
    expect(await show()).toMatchObject({ status: 'Running', services: [{ name: 'db' }, { name: 'web' }], volumes: ['pool/data'] });
    slice.events.length = 0;
    expect([await act('stop'), (await show()).status, await act('start')]).toEqual(['', 'Stopped', '']);
    expect(slice.actions().flatMap((one) => /^instance-.*\/(\w+)$/.exec(one)?.[1] ?? [])).toEqual(['web', 'db', 'db', 'web']);
    expect(await slice.outcome(await slice.ask('DELETE', STACK))).toBe('');
    expect([await releases(), (await show()).status, readFileSync(table(), 'utf8')]).toEqual([[], 'Down', 'orders']);
    expect(await slice.outcome(await slice.ask('DELETE', `${STACK}?volumes=true`))).toBe('');
    expect((await slice.ask('GET', STACK)).status).toBe(404);
    expect(slice.store.readNow((view) => view.all('SELECT * FROM applied_sets'))).toEqual([]);
  });

  test('keeps a renamed service and the keys that name it, and does not create it a second time', async () => {
    const post = async (url: string, body: object): Promise<string> => slice.outcome(await slice.ask('POST', url, body));
    const members = async (): Promise<string[]> => (await show()).services.map((one) => one.instance);
    await slice.ok('POST', '/1.0/profiles', { name: 'beside', config: { 'oci.network': 'instance:db' } });
    expect([await act('stop'), await post('/1.0/instances/db', { name: 'old' })]).toEqual(['', '']);
    expect(await slice.ok('GET', '/1.0/profiles/beside')).toMatchObject({ config: { 'oci.network': 'instance:old' } });
    expect(await post('/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'old' } })).toBe('');
    expect([await act('start'), await members()]).toEqual(['', ['old', 'web']]);
    expect(await apply(shop('100'))).toContain('The instance db of the stack was renamed to old');
    expect(await post('/1.0/instances', { name: 'db', source: { type: 'copy', source: 'old' } })).toBe('');
    expect(await members()).toEqual(['db', 'web']);
    expect([await slice.outcome(await slice.ask('DELETE', STACK)), await members()]).toEqual(['', []]);
  });

  test('keeps what was set by hand, and removes what it had written itself', async () => {
    await slice.ok('PATCH', DATA, { config: { 'snapshots.schedule': '@daily' } });
    const devices = { data: { ...(await instance('db')).devices['data'], 'limits.read': '1MB' }, spare: { type: 'none' } };
    expect((await slice.ask('PATCH', '/1.0/instances/db', { config: { 'user.owner': 'ann' }, devices })).error).toBe('');
    const { changes, notes } = await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', shop('100'));
    expect([changes, notes.map(({ message }) => message.split(': ')[1])]).toEqual([
      [],
      ['config.snapshots.schedule', 'config.user.owner, devices.data.limits.read, devices.spare'],
    ]);
    expect(await apply(shop('200'))).toBe('');
    expect(await instance('db')).toMatchObject({ config: { 'user.owner': 'ann' }, devices });
    expect(Object.keys((await instance('web')).config).filter((key) => key.startsWith('user.only'))).toEqual(['user.only-200']);
    expect(await slice.ok('GET', DATA)).toMatchObject({ config: { 'snapshots.schedule': '@daily' } });
  });

  test('gets its schedules back after it was down, unless its volumes were deleted', async () => {
    await slice.ask('PATCH', '/1.0/instances/db', { config: { 'snapshots.schedule': '@daily' } });
    const schedules: unknown[] = [];
    for (const query of ['', '', '?volumes=true']) {
      expect([await slice.outcome(await slice.ask('DELETE', STACK + query)), await apply(shop('100'))]).toEqual(['', '']);
      schedules.push((await instance('db')).config['snapshots.schedule']);
    }
    expect(schedules).toEqual(['@daily', '@daily', undefined]);
  });

  test('has the files of the version that runs, and refuses an edit of older ones', async () => {
    const withFiles = (release: string) => ({ ...shop(release), source: { compose: [{ name: 'compose.yaml', text: release }] } });
    expect([await apply(withFiles('100')), await apply(withFiles('100')), await apply(withFiles('200')), await act('rollback')]).toEqual([
      '',
      '',
      '',
      '',
    ]);
    expect((await show()).revisions).toMatchObject([{ revision: 3, restores: 1 }, { revision: 2 }, { revision: 1 }]);
    expect(await slice.ok('GET', `${STACK}/revisions/3`)).toMatchObject(withFiles('100').source);
    expect(await apply({ ...withFiles('300'), revision: 2 })).toContain('has changed since you read revision 2');
    expect(await apply(shop('100', service('extra', {})))).toBe('');
    expect((await show()).revisions?.[0]).toMatchObject({ revision: 4, has_source: false });
  });

  test('is not the one that an action on its predecessor means', async () => {
    const { id } = await show();
    expect([await slice.outcome(await slice.ask('DELETE', `${STACK}?volumes=true`)), await apply(shop('100'))]).toEqual(['', '']);
    expect(await slice.outcome(await slice.ask('POST', STACK, { action: 'stop', id }))).toContain('deleted or replaced');
    expect(await slice.outcome(await slice.ask('DELETE', `${STACK}?volumes=true&stack-id=${id}`))).toContain('deleted or replaced');
    expect((await show()).status).toBe('Running');
  });

  test('comes back whole when a service fails after an update, and keeps the damaged data as a snapshot', async () => {
    const begun = await begin(shop('200', service('extra', {})));
    await onTrial('200');
    await until(() => driver().isRunning('extra'), 20_000, 'the new service');
    writeFileSync(table(), 'damaged');
    driver().end('web');
    expect(await slice.outcome(begun)).toMatch(/Instance web is not running.*\nThe stack is back as it was/);
    expect([await releases(), readFileSync(table(), 'utf8')]).toEqual([['db 100 Running', 'web 100 Running'], 'orders']);
    const snapshots = await snapshotsOf(DATA);
    expect([snapshots, await snapshotsOf('/1.0/instances/db')]).toEqual([[expect.stringMatching(/^rolled-back-/)], []]);
    expect(readFileSync(table(snapshots[0]), 'utf8')).toBe('damaged');
    expect(await show()).toMatchObject({ status: 'Running', checkpoint: null });
  });

  test('stays as a failed update has left it with no_rollback, until it is rolled back', async () => {
    const broken = service('extra', { config: { 'security.protection.start': 'true' }, depends_on: ['web'] });
    expect(await apply({ ...shop('200', broken), no_rollback: true })).toContain('was not rolled back');
    expect(await releases()).toContain('db 200 Running');
    expect([await act('rollback'), await releases()]).toEqual(['', ['db 100 Running', 'web 100 Running']]);
  });

  test('is judged again when an update that failed with no_rollback is repeated', async () => {
    const post = { ...shop('200'), no_rollback: true };
    const first = await begin(post);
    await onTrial('200');
    driver().end('web');
    expect(await slice.outcome(first)).toContain('was not rolled back');
    const second = await begin(post);
    await onTrial('200');
    driver().end('web');
    expect(await slice.outcome(second)).toContain('Instance web is not running');
    expect(await apply(post)).toBe('');
  });

  test('is rolled back on request, to the state before its last update only', async () => {
    expect(await act('rollback')).toContain('no update to roll back');
    expect(await apply(shop('200'))).toBe('');
    writeFileSync(table(), 'more orders');
    expect(await apply(shop('300'))).toBe('');
    expect(await snapshotsOf(DATA)).toEqual([(await show()).checkpoint?.snapshot]);
    writeFileSync(table(), 'damaged');
    expect(await act('rollback')).toBe('');
    expect([await releases(), readFileSync(table(), 'utf8')]).toEqual([['db 200 Running', 'web 200 Running'], 'more orders']);
    expect((await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', shop('200'))).changes).toEqual([]);
  });

  test('keeps a service running through a rollback that a later run has added', async () => {
    expect([await apply(shop('200')), await apply(shop('200', service('later', { config: version('1') })))]).toEqual(['', '']);
    expect(await act('rollback')).toBe('');
    expect(await releases()).toEqual(['db 100 Running', 'later 1 Running', 'web 100 Running']);
  });

  test('sets a volume aside that a failed update has created for a service', async () => {
    const { objects, ...rest } = shop('100');
    const devices = { more: { type: 'disk', pool: 'pool', source: 'more', path: '/more' } };
    const web = service('web', { config: { ...version('200'), 'security.protection.start': 'true' }, devices });
    expect(await apply({ ...rest, objects: [...objects.slice(0, 2), { kind: 'volume', name: 'more', pool: 'pool' }, web] })).toContain(
      'The stack is back',
    );
    expect(await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom')).toContainEqual(expect.stringContaining('/more-rolled-back-'));
    expect((await show()).volumes).toEqual(['pool/data']);
  });

  test('is not rolled back over an instance that has come to use its volume', async () => {
    expect(await apply(shop('200'))).toBe('');
    const devices = { data: (await instance('db')).devices['data'] };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'other', source: { type: 'none' }, devices }))).toBe('');
    expect(await act('rollback')).toContain('volume pool/data is now used outside the stack');
    expect(await releases()).toEqual(expect.arrayContaining(['db 200 Running', 'web 200 Running']));
  });

  test('is not rolled back without a service that the update has changed', async () => {
    expect(await apply(shop('200'))).toBe('');
    expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/web?x-force=true'))).toBe('');
    expect(await act('rollback')).toContain('instance web was deleted or renamed since the update');
  });

  test('names a pruned service that a rollback does not bring back', async () => {
    const objects = shop('200').objects.slice(0, 2);
    expect(await apply({ ...shop('200'), objects, prune: true, discard: ['instance web'] })).toBe('');
    const { operation } = await slice.ask('POST', STACK, { action: 'rollback' });
    const { metadata } = await slice.ok<{ metadata: { notes: string[] } }>('GET', `${operation}/wait`);
    expect(metadata.notes.at(-1)).toMatch(/back at its version of \S+ Deleted or renamed since, and not brought back: web\./);
  });

  test('keeps a service whose successor fails', async () => {
    const objects = [...shop('100').objects.slice(0, 2), service('www', { config: { 'security.protection.start': 'true' } })];
    expect(await apply({ ...shop('100'), objects, prune: true, discard: ['instance web'] })).toContain('The stack is back');
    expect(await releases()).toEqual(['db 100 Running', 'web 100 Running']);
  });

  test('does not go down with data on a root disk', async () => {
    await slice.ok('PATCH', '/1.0/instances/web', { config: { 'image.oci.volumes': '/state' } });
    expect(await slice.outcome(await slice.ask('DELETE', STACK))).toContain('keeps data in /state, which is on no volume');
    expect(await releases()).toHaveLength(2);
  });

  test('refuses a rollback that lacks a snapshot before it stops anything', async () => {
    expect(await apply(shop('200'))).toBe('');
    expect(await slice.outcome(await slice.ask('DELETE', `${DATA}/snapshots/${(await show()).checkpoint?.snapshot}`))).toBe('');
    expect(await act('rollback')).toMatch(/Cannot read snapshot before-update-.* of volume pool\/data/);
    expect(await releases()).toEqual(['db 200 Running', 'web 200 Running']);
  });

  test('is not updated, and runs on, if a snapshot fails', async () => {
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    expect(await apply(shop('200'))).toMatch(/^Nothing was changed.*disk full/);
    expect(await releases()).toEqual(['db 100 Running', 'web 100 Running']);
    for (const url of [DATA, '/1.0/instances/db', '/1.0/instances/web']) expect(await snapshotsOf(url)).toEqual([]);
  });

  describe('whose volume has moved', () => {
    const naming = (pool: string, name: string) => ({
      ...shop('100'),
      objects: [
        { kind: 'volume', name, pool, exclusive: true },
        service('db', { config: version('100'), devices: { data: { type: 'disk', pool, source: name, path: '/data' } } }),
      ],
    });
    const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
      expect(await slice.outcome(await slice.ask(...request))).toBe('');
    const steps = {
      stop: () => done('POST', STACK, { action: 'stop' }),
      down: () => done('DELETE', STACK),
      move: () => done('POST', DATA, { name: 'data', pool: 'big' }),
      rename: () => slice.ok('POST', DATA, { name: 'rows' }),
    };

    test.each([
      [['stop', 'move'], 'big', 'data'],
      [['stop', 'move', 'down'], 'big', 'data'],
      [['down', 'move'], 'big', 'data'],
      [['stop', 'rename'], 'pool', 'rows'],
      [['stop', 'rename', 'down'], 'pool', 'rows'],
    ] as const)('by %j gets no empty one, and has it again when the file names it', async (names, pool, name) => {
      for (const step of names) await steps[step]();
      expect(await apply(shop('100'))).toContain(`its data is in volume ${pool}/${name}`);
      expect(await apply(naming(pool, name))).toBe('');
      expect((await show()).volumes).toEqual([`${pool}/${name}`]);
      expect(readFileSync(join(slice.dir, `storage-pools/${pool}/custom/default_${name}/table`), 'utf8')).toBe('orders');
    });

    const MOVES = [
      ['move', 'big', 'data'],
      ['rename', 'pool', 'rows'],
    ] as const;
    const tableIn = (pool: string, name: string): string => join(slice.dir, `storage-pools/${pool}/custom/default_${name}/table`);

    test.each(MOVES)('by a %s has it in the checkpoint of the update that first names it', async (step, pool, name) => {
      await steps.stop();
      await steps[step]();
      const [volume, db] = naming(pool, name).objects;
      expect(await apply({ ...shop('200'), objects: [volume, { ...db, config: version('200') }] })).toBe('');
      writeFileSync(tableIn(pool, name), 'damaged');
      expect([await act('rollback'), readFileSync(tableIn(pool, name), 'utf8')]).toEqual(['', 'orders']);
    });

    test.each(MOVES)('by a %s shows it, rolls it back and deletes it without a further apply', async (step, pool, name) => {
      expect(await apply(shop('200'))).toBe('');
      await steps.stop();
      await steps[step]();
      expect((await show()).volumes).toEqual([`${pool}/${name}`]);
      writeFileSync(tableIn(pool, name), 'damaged');
      expect([await act('rollback'), readFileSync(tableIn(pool, name), 'utf8')]).toEqual(['', 'orders']);
      expect(await releases()).toEqual(['db 100 Running', 'web 100 Running']);
      await steps.down();
      expect(await show()).toMatchObject({ status: 'Down', volumes: [`${pool}/${name}`] });
      await done('DELETE', `${STACK}?volumes=true`);
      expect(await slice.ok('GET', `/1.0/storage-pools/${pool}/volumes/custom`)).toEqual([]);
      expect(slice.store.readNow((view) => view.all('SELECT * FROM applied_sets'))).toEqual([]);
    });

    test('only in the file gets no empty one', async () => {
      for (const prune of [false, true])
        expect(await apply({ ...naming('big', 'data'), prune })).toContain('its data is in volume pool/data');
    });

    test('as a copy begins anew after its own was deleted', async () => {
      await done('POST', '/1.0/storage-pools/big/volumes/custom', { name: 'data', source: { type: 'copy', pool: 'pool', name: 'data' } });
      await done('DELETE', `${STACK}?volumes=true`);
      expect(await apply(shop('100'))).toBe('');
    });
  });

  test('stops a service whose end is not recorded yet, so that its restart policy leaves it stopped', async () => {
    await slice.ask('PATCH', '/1.0/instances/web', { config: { 'boot.autorestart': 'true', 'boot.autorestart.policy': 'always' } });
    const queue = slice.get(PowerQueue);
    jest.spyOn(queue, 'current').mockImplementationOnce(async (given) => {
      const found = await queue.current(given);
      driver().end('web');
      return found;
    });
    expect(await act('stop')).toBe('');
    expect(await instance('web')).toMatchObject({ status: 'Stopped', config: { 'volatile.last_state.power': 'STOPPED' } });
  });

  test('is one version after two runs at once', async () => {
    const begun = await Promise.all([begin(shop('200')), begin(shop('300'))]);
    expect(await Promise.all(begun.map((one) => slice.outcome(one)))).toEqual(['', '']);
    const release = (await instance('db')).config['limits.kernel.nofile'];
    expect(await releases()).toEqual([`db ${release} Running`, `web ${release} Running`]);
    expect(Object.keys((await instance('web')).config).filter((key) => key.startsWith('user.only'))).toEqual([`user.only-${release}`]);
  });

  test('is rolled back by the next daemon if its own dies during the update', async () => {
    await begin(shop('200'));
    await onTrial('200');
    writeFileSync(table(), 'damaged');
    await slice.crash();
    slice = await DaemonSlice.start(slice.dir);
    await until(async () => (await show()).status === 'Running', 30_000, 'the recovery');
    expect([await releases(), readFileSync(table(), 'utf8')]).toEqual([['db 100 Running', 'web 100 Running'], 'orders']);
  });

  test('names a volume that a different instance uses before an update, and deletes no data without consent', async () => {
    const devices = { data: (await instance('db')).devices['data'] };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'other', source: { type: 'none' }, devices }))).toBe('');
    const { notes } = await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', shop('200'));
    expect(notes[0]).toMatchObject({ name: 'db', message: expect.stringContaining('does not cover volume pool/data') });
    const withoutWeb = { ...shop('100'), prune: true, objects: shop('100').objects.slice(0, 2) };
    expect(await apply(withoutWeb)).toContain('The plan now deletes the data of instance web');
    expect(await apply({ ...withoutWeb, discard: ['instance web'] })).toBe('');
  });
});

describe('a tenant', () => {
  let tenant: TlsClient;
  const post = (config: object = {}) => ({
    set: 'compose.shop',
    objects: ['a', 'b'].map((name) => service(name, { devices: { root: ROOT }, ...config })),
  });
  const ask = (method: 'GET' | 'POST' | 'DELETE', url: string, body?: object): Promise<Answer> => slice.askTls(tenant, method, url, body);

  beforeEach(async () => {
    await slice.listen();
    tenant = await slice.client('tenant');
    await slice.ok('POST', '/1.0/projects', { name: 'own', config: { restricted: 'true' } });
    const certificate = tenant.certificate.certificate.replace(/-----.*-----|\n/g, '');
    await slice.ok('POST', '/1.0/certificates', { name: 'tenant', type: 'client', certificate, restricted: true, projects: ['own'] });
  });
  afterEach(async () => {
    for (const url of await slice.ok<string[]>('GET', '/1.0/certificates')) await slice.ok('DELETE', url);
    await slice.ok('DELETE', '/1.0/projects/own?force=1');
  });

  test('is the author of the requests of its run, which the restrictions judge', async () => {
    const privileged = post({ config: { 'security.privileged': 'true' } });
    expect(await slice.outcome(await ask('POST', '/1.0/x-apply?project=own', privileged))).toMatch(/^Nothing was changed.*rivileged/);
    expect(await slice.outcome(await ask('POST', '/1.0/x-apply?project=own', post()))).toBe('');
    const authors = slice.events.flatMap(({ lifecycle }) =>
      lifecycle.action === 'instance-created' ? [lifecycle.requestor?.username] : [],
    );
    expect(authors).toEqual([tenant.certificate.fingerprint, tenant.certificate.fingerprint]);
    expect((await ask('GET', '/1.0/x-stack-layouts/new?project=own')).metadata).toMatchObject({ own_networks: false });
  });

  test('gets the sizes that its limits require, and keeps them', async () => {
    await slice.ok('PATCH', '/1.0/projects/own', { config: { restricted: 'true', 'limits.disk': '6GiB', 'limits.memory': '1GiB' } });
    const sized = { ...post(), objects: [...post().objects, { kind: 'volume', name: 'data', pool: 'pool' }] };
    expect(await slice.outcome(await ask('POST', '/1.0/x-apply?project=own', sized))).toBe('');
    expect(await instance('a?project=own')).toMatchObject({
      config: { 'limits.memory': '256MiB' },
      devices: { root: { size: '1024MiB' } },
    });
    expect((await ask('POST', '/1.0/x-plans/apply?project=own', sized)).metadata).toMatchObject({ changes: [], errors: [] });
  });

  test('applies documents that name its project, and takes no lock in that of the request', async () => {
    const begun = await ask('POST', '/1.0/x-apply', { ...post({ project: 'own' }), set: 'site' });
    expect((await ask('GET', `${begun.operation}/wait`)).metadata).toMatchObject({ status: 'Success' });
    expect(await slice.ok('GET', '/1.0/instances?project=own')).toHaveLength(2);
    expect(slice.store.readNow((view) => view.all('SELECT * FROM applied_sets'))).toEqual([]);
  });

  test('neither sees nor changes the stack of a different project', async () => {
    expect(await apply(shop('100'))).toBe('');
    expect((await ask('GET', '/1.0/x-stacks?all-projects=true')).metadata).toEqual([]);
    const answers = [
      await ask('GET', STACK),
      await ask('POST', STACK, { action: 'stop' }),
      await ask('DELETE', STACK),
      await ask('POST', '/1.0/x-apply', shop('200')),
    ];
    expect(answers.filter(({ status }) => status !== 403 && status !== 404)).toEqual([]);
  });

  test('neither sees nor joins the network of such a stack, until its project names that network', async () => {
    const network = { kind: 'network', name: 'shopnet', config: { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' } };
    expect(await apply({ set: 'compose.shop', objects: [network] })).toBe('');
    const devices = { root: ROOT, eth0: { type: 'nic', network: 'shopnet' } };
    const create = (): Promise<Answer> => ask('POST', '/1.0/instances?project=own', { name: 'spy', source: { type: 'none' }, devices });
    expect((await ask('GET', '/1.0/networks?project=own')).metadata).toEqual([]);
    for (const below of ['', '/leases']) expect((await ask('GET', `/1.0/networks/shopnet${below}?project=own`)).status).toBe(404);
    expect((await ask('POST', '/1.0/profiles?project=own', { name: 'spy', devices })).error).toContain('belongs to a stack');
    expect((await create()).error).toContain('belongs to a stack');
    const { config } = await slice.ok<Project>('GET', '/1.0/projects/own');
    await slice.ok('PUT', '/1.0/projects/own', { config: { ...config, 'restricted.networks.access': 'shopnet' } });
    expect(await slice.outcome(await create())).toBe('');
  });

  test('that loses its access during a run makes no further change', async () => {
    jest.spyOn(driver(), 'start').mockImplementationOnce(async (...args) => {
      await slice.ok('DELETE', `/1.0/certificates/${tenant.certificate.fingerprint}`);
      return driver().start(...args);
    });
    // Without the dependency both are created at once.
    const [a, b] = post().objects;
    const begun = await ask('POST', '/1.0/x-apply?project=own', { ...post(), objects: [a, { ...b, depends_on: ['a'] }] });
    expect(await slice.outcome(begun)).toContain('revoked');
    expect(await slice.ok('GET', '/1.0/instances?project=own')).toEqual(['/1.0/instances/a?project=own']);
  });
});

test('a service gives up its port before the service that takes it starts, and gets it back if that one fails', async () => {
  const devices = { port: { type: 'proxy', listen: 'tcp:127.0.0.9:28431', connect: 'tcp:127.0.0.1:80' } };
  const post = (...objects: object[]) => ({ set: 'compose.shop', merge: true, objects });
  expect(await apply(post(service('app', { devices })))).toBe('');
  const broken = service('proxy', { devices, config: { 'security.protection.start': 'true' } });
  expect(await apply(post(broken, service('app', {})))).toContain('The stack is back');
  expect((await instance('app')).devices).toEqual(devices);
  let atStart: unknown;
  jest.spyOn(driver(), 'start').mockImplementationOnce(async (...args) => {
    atStart = (await instance('app')).devices;
    return driver().start(...args);
  });
  expect(await apply(post(service('proxy', { devices }), service('app', {})))).toBe('');
  expect([atStart, (await instance('proxy')).devices]).toEqual([{}, devices]);
});

test('the files of a stack without volumes outlive it, and are hidden from a viewer', async () => {
  const source = { compose: [{ name: 'compose.yaml', text: 'password' }] };
  expect(await apply({ set: 'compose.shop', objects: [service('web', {})], source })).toBe('');
  await slice.listen();
  const viewer = await slice.client('viewer');
  const { certificate, fingerprint } = viewer.certificate;
  await slice.ok('POST', '/1.0/certificates', {
    name: 'viewer',
    type: 'client',
    certificate: certificate.replace(/-----.*-----|\n/g, ''),
    restricted: true,
  });
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', {
    name: 'viewers',
    members: [`tls/${fingerprint}`],
    roles: [{ role: 'viewer', type: 'project', name: 'default' }],
  });
  expect((await slice.askTls(viewer, 'GET', STACK)).metadata).toMatchObject({ revisions: [{ revision: 1 }] });
  expect((await slice.askTls(viewer, 'GET', `${STACK}/revisions/1`)).status).toBe(403);
  expect([await slice.outcome(await slice.ask('DELETE', STACK)), (await show()).status]).toEqual(['', 'Down']);
  expect(await slice.ok('GET', `${STACK}/revisions/1`)).toMatchObject(source);
  expect(await slice.outcome(await slice.ask('DELETE', `${STACK}?volumes=true`))).toBe('');
  expect(slice.store.readNow((view) => view.all('SELECT * FROM stack_revisions'))).toEqual([]);
});

describe('the routes of a service', () => {
  const site = (routes: string, config = {}) => ({
    set: 'compose.shop',
    merge: true,
    objects: [
      { kind: 'volume', name: 'data', pool: 'pool' },
      service('web', { config: { ...(routes && { 'ingress.routes': routes }), ...config } }),
    ],
  });
  const plan = (post: object): Promise<ApplyPlan> => slice.ok('POST', '/1.0/x-plans/apply', post);
  const routes = async (): Promise<string | undefined> => (await instance('web')).config['ingress.routes'];
  const down = async (): Promise<string> => slice.outcome(await slice.ask('DELETE', STACK));
  const reserve = (domain: string) =>
    slice.ok('POST', '/1.0/projects', { name: 'rival', config: { 'restricted.ingress.domains': domain } });

  beforeEach(async () => {
    expect(await apply(site('a.test:80', { 'user.compose.accepted_routes': 'a.test' }))).toBe('');
    await slice.ok('PATCH', '/1.0/instances/web', { config: { 'ingress.routes': 'hand.test:81,a.test:80' } });
  });

  test('change without a restart, and those that were added by hand stay', async () => {
    expect((await plan(site('a.test:80', { 'user.compose.accepted_routes': 'a.test' }))).changes).toEqual([]);
    expect(await plan(site('b.test:80'))).toMatchObject({
      changes: [{ restarts: false, needs_restart: [], steps: [{ type: 'edit' }] }],
      routes: [{ url: 'https://b.test' }, { url: 'https://hand.test', instance: 'web', port: 81 }],
      proxy_off: true,
    });
    expect([await act('update'), await routes()]).toEqual(['', 'hand.test:81,a.test:80']);
    expect([await apply(site('b.test:80')), await routes()]).toEqual(['', 'b.test:80,hand.test:81']);
    expect([await apply(site('')), await routes()]).toEqual(['', 'hand.test:81']);
    expect(await show()).toMatchObject({ proxy_off: true, services: [{ urls: ['https://hand.test'] }] });
  });

  test('return after the stack was down', async () => {
    const layout = { routes: [{ service: 'web', accepted: ['a.test'], manual: ['hand.test'] }] };
    expect(await slice.ok('GET', '/1.0/x-stack-layouts/shop')).toMatchObject(layout);
    expect(await down()).toBe('');
    expect(await slice.ok('GET', '/1.0/x-stack-layouts/shop')).toMatchObject(layout);
    expect([await apply(site('b.test:80')), await routes()]).toEqual(['', 'b.test:80,hand.test:81']);
  });

  test('are refused by the plan in the domain of a different project, and a former one there is left out', async () => {
    expect(await down()).toBe('');
    await reserve('hand.test');
    const refused = { errors: [{ message: expect.stringContaining('"www.hand.test" is not allowed') }] };
    expect(await plan(site('www.hand.test'))).toMatchObject(refused);
    expect([await apply(site('a.test:80')), await routes()]).toEqual(['', 'a.test:80']);
    expect(await plan(site('www.hand.test'))).toMatchObject(refused);
    await slice.ok('DELETE', '/1.0/projects/rival');
  });
});
