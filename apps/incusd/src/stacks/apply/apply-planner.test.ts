import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { Skopeo } from '@incus/drivers/image/oci/skopeo.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';

const URL = '/1.0/x-plans/apply';
const ROOT = { root: { type: 'disk', path: '/', pool: 'pool' } };

let slice: DaemonSlice;
let tenant: TlsClient;

const messages = ({ errors }: ApplyPlan): string[] => errors.map(({ name, message }) => `${name}: ${message}`);
const plan = async (...objects: Partial<ApplyObject>[]): Promise<ApplyPlan> =>
  (await slice.ask('POST', URL, { set: 's', objects })).metadata;
const planOfTenant = async (project: string, ...objects: Partial<ApplyObject>[]): Promise<ApplyPlan> =>
  (await slice.askTls(tenant, 'POST', `${URL}?project=${project}`, { set: 's', prune: true, objects })).metadata;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.listen();
  tenant = await slice.client('tenant');
  await slice.ask('POST', '/1.0/projects', { name: 'own', config: { restricted: 'true' } });
  const certificate = tenant.certificate.certificate.replace(/-----.*-----|\n/g, '');
  await slice.ask('POST', '/1.0/certificates', { name: 'tenant', type: 'client', certificate, restricted: true, projects: ['own'] });
  await slice.ask('POST', '/1.0/profiles', { name: 'marked', config: { 'user.apply.set': 'default/s /1.0/profiles/marked' } });
});
afterAll(() => slice.dispose());

test('a plan changes neither the database nor the host', async () => {
  const written: string[] = [];
  const stopWatching = slice.store.watch((commit) => written.push(...commit.changes.map(({ table }) => table)));
  const { changes, errors } = await plan(
    { kind: 'instance', name: 'c', devices: { root: { ...ROOT.root, pool: 'new' } } },
    { kind: 'volume', name: 'v', pool: 'new' },
    { kind: 'pool', name: 'new', driver: 'dir' },
  );
  expect([errors, changes.map(({ name }) => name)]).toEqual([[], ['new', 'v', 'c']]);
  stopWatching();
  // A daemon that has just started writes to other tables by itself.
  expect(written.filter((table) => /^(instances|storage_|applied_|workflows)/.test(table))).toEqual([]);
  expect((await slice.ask('GET', '/1.0/storage-pools/new')).status).toBe(404);
});

test('a plan with an error has no steps', async () => {
  const found = await plan({ kind: 'profile', name: 'fine' }, { kind: 'pool', name: 'pool', driver: 'btrfs' });
  expect(messages(found)).toEqual([expect.stringContaining('pool: Its driver is "dir"')]);
  expect(found.changes).toMatchObject([{ name: 'fine', steps: [] }]);
});

test('a refused volume is one error, also if an instance uses it', async () => {
  const found = await plan(
    { kind: 'volume', name: 'odd', pool: 'pool', config: { size: 'large' } },
    { kind: 'instance', name: 'user', devices: { ...ROOT, data: { type: 'disk', pool: 'pool', source: 'odd', path: '/data' } } },
  );
  expect(found.errors).toMatchObject([{ kind: 'volume', name: 'odd' }]);
});

test('instances that depend on each other, or on nothing that exists, are errors', async () => {
  const instance = (name: string, other: string): Partial<ApplyObject> => ({ kind: 'instance', name, devices: ROOT, depends_on: [other] });
  expect(messages(await plan(instance('a', 'b'), instance('b', 'a')))).toContain('a: instance a and instance b need each other');
  expect(messages(await plan(instance('a', 'ghost')))).toEqual([expect.stringContaining('depends on instance "ghost"')]);
});

test('the port of the DHCP server is refused, also if the plan creates the first network', async () => {
  const port = { type: 'proxy', listen: 'udp:0.0.0.0:67', connect: 'udp:127.0.0.1:67' };
  const found = await plan(
    { kind: 'network', name: 'first', type: 'mesh', config: { 'ipv4.address': 'auto', 'ipv6.address': 'none' } },
    { kind: 'instance', name: 'dhcp', state: 'running', devices: { ...ROOT, port } },
  );
  expect(messages(found)).toEqual([expect.stringContaining('is in use by the DHCP server of a managed network')]);
});

test('an exclusive object does not take over one that the set has not created', async () => {
  expect(messages(await plan({ kind: 'profile', name: 'default', exclusive: true }))).toEqual([
    expect.stringContaining('did not create it'),
  ]);
  expect(await plan({ kind: 'profile', name: 'marked', exclusive: true })).toMatchObject({ errors: [], unchanged: 1 });
});

test('a restricted client plans within its project and its restrictions, and learns nothing else', async () => {
  const found = await planOfTenant(
    'own',
    { kind: 'instance', name: 'fine', devices: ROOT },
    { kind: 'instance', name: 'privileged', devices: ROOT, config: { 'security.privileged': 'true' } },
    { kind: 'profile', name: 'marked', project: 'default' },
    { kind: 'pool', name: 'pool' },
    { kind: 'project', name: 'own' },
  );
  expect(found.changes.map(({ name }) => name)).toEqual(['fine']);
  expect(found.errors.map(({ name }) => name)).toEqual(['pool', 'own', 'marked', 'privileged']);
  expect(await planOfTenant('default')).toEqual({ changes: [], unchanged: 0, errors: [], notes: [] });
});

test.each<[object[], string]>([
  [[{ kind: 'profile', name: 'p', driver: 'dir' }], 'this kind has no field "driver"'],
  [[{ kind: 'profile', name: 'p', confg: { a: 'b' } }], 'unknown field'],
  [[{ kind: 'volume', name: 'v' }], '"pool" is missing'],
  [
    [
      { kind: 'profile', name: 'p' },
      { kind: 'profile', name: 'p', project: 'default' },
    ],
    'described twice',
  ],
])('the request %j is refused', async (objects, message) => {
  expect(await slice.ask('POST', URL, { set: 's', objects })).toMatchObject({ status: 400, error: expect.stringContaining(message) });
});

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

async function done(url: string, body: object): Promise<void> {
  const { status, metadata } = await slice.ask('POST', url, body);
  const operation: { readonly id: string } = metadata;
  expect(status).toBeLessThan(300);
  if (status === 202) expect((await slice.ask('GET', `/1.0/operations/${operation.id}/wait`)).metadata).toMatchObject({ err: '' });
}

test('a new volume is planned when the newest row is that of a snapshot', async () => {
  await done(VOLUMES, { name: 'snapped' });
  await done(`${VOLUMES}/snapped/snapshots`, { name: 's' });
  expect(await plan({ kind: 'volume', name: 'next', pool: 'pool' })).toMatchObject({ errors: [], changes: [{ name: 'next' }] });
});

test('an instance is pruned only together with its dependent volume, whose key "dependent" is no change', async () => {
  const marked = (url: string) => ({ 'user.apply.set': `default/d ${url}` });
  const data = { type: 'disk', pool: 'pool', source: 'data', path: '/data', dependent: 'true' };
  await done(VOLUMES, { name: 'data', config: marked(`${VOLUMES}/data`) });
  await done('/1.0/instances', { name: 'db', source: { type: 'none' }, config: marked('/1.0/instances/db'), devices: { ...ROOT, data } });
  const pruning = async (...objects: Partial<ApplyObject>[]): Promise<ApplyPlan> =>
    (await slice.ask('POST', URL, { set: 'd', prune: true, objects })).metadata;
  const kept = await pruning({ kind: 'volume', name: 'data', pool: 'pool', config: { dependent: 'true' } });
  expect([messages(kept), kept.changes]).toEqual([
    [expect.stringContaining('db: Deleting it would delete its dependent volume "data"')],
    [],
  ]);
  expect(await pruning()).toMatchObject({
    errors: [],
    changes: [{ name: 'db', deletes_data: true }],
    notes: [{ message: 'Its dependent volume "data" is deleted with it' }],
  });
});

const planOf = async (set: string, ...objects: Partial<ApplyObject>[]): Promise<ApplyPlan> =>
  (await slice.ask('POST', URL, { set, prune: true, prepares: true, objects })).metadata;
const actions = ({ changes }: ApplyPlan): string[] => changes.map(({ action, name }) => `${action} ${name}`);
const createMarked = (set: string, name: string, more: object = {}): Promise<void> =>
  done('/1.0/instances', {
    name,
    source: { type: 'none' },
    devices: ROOT,
    config: { 'user.apply.set': `default/${set} /1.0/instances/${name}` },
    ...more,
  });

test('a pruned instance is stopped first and deleted last, unless the client cannot prepare', async () => {
  await createMarked('late', 'old');
  const objects = [{ kind: 'instance', name: 'new', devices: ROOT } as const];
  const found = await planOf('late', ...objects);
  expect([actions(found), found.prepare]).toMatchObject([
    ['create new', 'delete old'],
    [{ type: 'stop', url: '/1.0/instances/old/state' }],
  ]);
  expect(actions((await slice.ask('POST', URL, { set: 'late', prune: true, objects })).metadata)).toEqual(['delete old', 'create new']);
});

test('a pruned instance whose address its successor needs is deleted first, and the plan says so', async () => {
  await done('/1.0/networks', { name: 'applybr0', config: { 'ipv4.address': '10.77.0.1/24', 'ipv6.address': 'none' } });
  const devices = { ...ROOT, eth0: { type: 'nic', network: 'applybr0', 'ipv4.address': '10.77.0.5' } };
  await createMarked('early', 'holder', { devices });
  const found = await planOf('early', { kind: 'instance', name: 'heir', state: 'running', devices });
  expect([found.errors, actions(found), found.prepare]).toEqual([[], ['delete holder', 'create heir'], undefined]);
  expect(found.notes).toMatchObject([{ name: 'holder', message: expect.stringContaining('deleted before the other changes') }]);
});

test('an image that its registry does not confirm is an error of the plan', async () => {
  const refusal = jest.spyOn(Skopeo.prototype, 'manifest').mockRejectedValue(new Fault('unavailable', 'access denied'));
  const source = {
    type: 'image',
    protocol: 'oci',
    server: 'https://127.0.0.1:1',
    alias: 'bxo:1',
    certificate: '',
    allow_inconsistent: false,
  };
  const found = await plan({ kind: 'instance', name: 'typo', devices: ROOT, image: 'bxo:1', source }).finally(() => refusal.mockRestore());
  expect(messages(found)).toEqual(['typo: Failed to look up the OCI image "bxo:1": access denied']);
});

test('the rebuild step discards the VOLUME that the plan has named', async () => {
  const config = { 'user.apply.image': 'db:1', 'image.oci.volumes': '/data' };
  await done('/1.0/instances', { name: 'stateful', source: { type: 'none' }, devices: ROOT, config });
  const registry = jest.spyOn(Skopeo.prototype, 'manifest').mockRejectedValue(new Fault('unavailable', 'needs the stored login'));
  const source = {
    type: 'image',
    protocol: 'oci',
    server: 'https://127.0.0.1:1',
    alias: 'db:2',
    certificate: '',
    allow_inconsistent: false,
  };
  const found = await plan({ kind: 'instance', name: 'stateful', devices: ROOT, image: 'db:2', source }).finally(() =>
    registry.mockRestore(),
  );
  expect(found.notes).toMatchObject([{ message: expect.stringContaining('keeps data in /data') }]);
  expect([found.changes[0]?.deletes_data, found.changes[0]?.steps[0]]).toMatchObject([true, { body: { x_discard: ['/data', '/'] } }]);
});

test('with no_deps, an instance waits only for the dependencies that the request has', async () => {
  const instance = { kind: 'instance', state: 'running', devices: ROOT };
  const objects = [
    { ...instance, name: 'db' },
    { ...instance, name: 'web', depends_on: ['db', 'absent'] },
  ];
  const found = await slice.ok<ApplyPlan>('POST', URL, { set: 'alone', no_deps: true, objects });
  expect(messages(found)).toEqual([]);
  expect(found.changes[1]?.steps.filter(({ type }) => type === 'wait')).toMatchObject([{ url: expect.stringContaining('/db/') }]);
});

test('a port passes to a new instance while its holder drops the profile that has it, and returns after a failed run', async () => {
  const port = { type: 'proxy', listen: 'tcp:127.0.0.9:28432', connect: 'tcp:127.0.0.1:80' };
  const instance = (name: string, ...profiles: string[]) => ({ kind: 'instance', name, state: 'running', devices: ROOT, profiles });
  const apply = async (...instances: object[]): Promise<string> => {
    const objects = [{ kind: 'profile', name: 'public', devices: { port } }, ...instances];
    return slice.outcome(await slice.ask('POST', '/1.0/x-apply', { set: 'ports', merge: true, objects }));
  };
  const heldPort = async (): Promise<unknown> => (await slice.ok<Instance>('GET', '/1.0/instances/giver')).expanded_devices?.['port'];
  expect(await apply(instance('giver', 'public'))).toBe('');
  jest.spyOn(slice.get(InstanceRuntime).driver('container'), 'start').mockRejectedValueOnce(new Error('broken'));
  expect(await apply(instance('taker', 'public'), instance('giver'))).toContain('broken');
  expect(await heldPort()).toEqual({ type: 'none' });
  expect([await apply(instance('giver', 'public')), await heldPort()]).toEqual(['', port]);
  expect([await apply(instance('taker', 'public'), instance('giver')), await heldPort()]).toEqual(['', undefined]);
});

test('a free port is not one that a stopped instance has', async () => {
  const proxy = (listen: string) => ({ type: 'proxy', listen, connect: 'tcp:127.0.0.1:80' });
  const chosen = async (): Promise<string> => {
    const objects = [{ kind: 'instance', name: 'chooser', devices: { ...ROOT, port: proxy('tcp:127.0.0.9:0') } }];
    expect(await slice.outcome(await slice.ask('POST', '/1.0/x-apply', { set: 'free', merge: true, objects }))).toBe('');
    const { devices } = await slice.ok<Instance>('GET', '/1.0/instances/chooser');
    expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/chooser'))).toBe('');
    return devices['port']?.['listen'] ?? '';
  };
  const first = await chosen();
  expect(await chosen()).toBe(first);
  const holder = { name: 'port-holder', source: { type: 'none' }, devices: { ...ROOT, port: proxy(first) } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', holder))).toBe('');
  expect(await chosen()).not.toBe(first);
});
