/** The keys of a stack, on one server. `test/release/stack-protection.test.ts` has replicas and members. */
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import { type Stack, SERVICE_KEY, type StackLayout } from '@incus/api/server/stack.js';
import type { Warning } from '@incus/api/server/warning.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { putOwnContent, readServerContent } from '@incus/db/transfer/member-content.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { NetworkLoadBalancer } from '@incus/api/networks/network-load-balancer.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../test/fixtures/role-holder.js';
import { until } from '../../../../test/fixtures/until.js';
import { PolicyUpgrade } from './policy-upgrade.js';
import { wantsAutostart } from '../instances/core/starts-at-boot.js';

const STACK = '/1.0/x-stacks/shop';
const DAILY = { 'backups.repository': 'offsite', 'backups.schedule': '@daily' };

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
});
afterEach(async () => {
  const remove = async (url: string): Promise<void> => expect(await slice.outcome(await slice.ask('DELETE', url))).toBe('');
  for (const url of await slice.ok<string[]>('GET', '/1.0/x-stacks')) await remove(`${url}?volumes=true`);
  for (const url of await slice.ok<string[]>('GET', '/1.0/instances')) await remove(url);
});
afterAll(() => slice.dispose());

function shop(services: readonly string[], config: ConfigMap = {}): object {
  const instances = services.map((name) => ({ kind: 'instance', name, restart: true, config: { 'backups.volumes': 'stack', ...config } }));
  const discard = ['db', 'web', 'cache'].map((name) => `instance ${name}`);
  return {
    set: 'compose.shop',
    merge: true,
    prune: true,
    discard,
    objects: [{ kind: 'volume', name: 'data', pool: 'pool' }, ...instances],
  };
}

const done = async (method: 'POST' | 'DELETE', url: string, body?: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask(method, url, body))).toBe('');
const apply = (...services: string[]): Promise<void> => done('POST', '/1.0/x-apply', shop(services));
const policy = async (): Promise<ConfigMap | undefined> => (await slice.ok<Stack>('GET', STACK)).config;
const setOn = (name: string, config: ConfigMap): Promise<unknown> => slice.ok('PATCH', `/1.0/instances/${name}`, { config });

/** Each instance with its value, from the list and from the instance itself. */
async function valuesOf(key: string): Promise<Record<string, string | undefined>> {
  const listed = await slice.ok<Instance[]>('GET', '/1.0/instances?recursion=1');
  for (const { name, expanded_config } of listed)
    expect((await slice.ok<Instance>('GET', `/1.0/instances/${name}`)).expanded_config).toEqual(expanded_config);
  return Object.fromEntries(listed.map(({ name, expanded_config }) => [name, expanded_config?.[key]]));
}

test('a service that is added, renamed or created again has the keys of its stack, and a copy does not', async () => {
  await apply('db');
  await slice.ok('PATCH', STACK, { config: DAILY });
  await apply('db', 'web');
  await done('POST', '/1.0/instances/web', { name: 'site' });
  await done('POST', '/1.0/instances', { name: 'spare', source: { type: 'copy', source: 'db' } });
  expect(await valuesOf('backups.schedule')).toEqual({ db: '@daily', site: '@daily', spare: undefined });
  const jobs = await slice.ok<BackupJob[]>('GET', '/1.0/x-backup-jobs?recursion=1');
  expect(jobs.map(({ name }) => name).sort()).toEqual(['db', 'site']);

  await done('DELETE', STACK);
  await apply('cache');
  expect(await valuesOf('backups.schedule')).toEqual({ cache: '@daily', spare: undefined });
  await done('DELETE', `${STACK}?volumes=true`);
  await apply('cache');
  expect(await policy()).toEqual({});
});

test('only a label that an apply has written makes the client place the services', async () => {
  const isPlacedByServer = async (): Promise<boolean> =>
    (await slice.ok<StackLayout>('GET', '/1.0/x-stack-layouts/shop')).places_services === true;
  await done('POST', '/1.0/x-apply', shop(['shop-web'], { [SERVICE_KEY]: 'web' }));
  await slice.ok('PATCH', '/1.0/instances/shop-web', { config: { 'placement.label': 'shop' } });
  expect(await isPlacedByServer()).toBe(true);
  await done('POST', '/1.0/x-apply', shop(['shop-web'], { [SERVICE_KEY]: 'web', 'placement.label': 'shop' }));
  expect(await isPlacedByServer()).toBe(false);
});

test('the keys of a stack are no reason to restart a service that changes', async () => {
  await apply('db');
  await slice.ok('PATCH', STACK, { config: DAILY });
  expect(await slice.outcome(await slice.ask('PUT', '/1.0/instances/db/state', { action: 'start' }))).toBe('');
  const { changes } = await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', shop(['db'], { 'user.note': 'new' }));
  expect(changes.map(({ needs_restart, restarts }) => ({ needs_restart, restarts }))).toEqual([{ needs_restart: [], restarts: false }]);
});

test('a schedule on one service reads back, outlasts that service, and ends when it is unset there', async () => {
  await apply('db', 'web');
  await setOn('db', DAILY);
  expect((await slice.ok<Instance>('GET', '/1.0/instances/db')).config).toMatchObject(DAILY);
  expect(await policy()).toEqual(DAILY);
  await setOn('db', { 'backups.schedule': '' });
  expect(await valuesOf('backups.schedule')).toEqual({ db: undefined, web: undefined });

  await setOn('db', DAILY);
  await apply('web', 'cache');
  expect(await valuesOf('backups.schedule')).toEqual({ web: '@daily', cache: '@daily' });
});

test('a service with a repository of its own takes neither the schedule nor the retention of the stack', async () => {
  await apply('db', 'web');
  await slice.ok('PATCH', STACK, { config: { ...DAILY, 'backups.keep': '3' } });
  await setOn('web', { 'backups.repository': 'archive' });
  expect(await valuesOf('backups.keep')).toEqual({ db: '3', web: undefined });
  expect(await policy()).toEqual({ ...DAILY, 'backups.keep': '3' });
});

test('a service that never had the schedule does not end the backups of the stack', async () => {
  await apply('db', 'web', 'cache');
  await setOn('db', DAILY);
  await apply('web', 'cache');
  for (const repository of ['archive', '']) {
    await setOn('web', { 'backups.repository': repository });
    expect(await policy()).toEqual(DAILY);
  }
});

test.each<ConfigMap>([{ 'backups.schedule': '@never' }, { 'backups.repository': '' }, { 'backups.volumes': 'attached' }])(
  '%j on the service that has the schedule ends the backups of the stack',
  async (config) => {
    await apply('db', 'web');
    await setOn('db', DAILY);
    await setOn('db', config);
    expect(await policy()).toEqual({});
  },
);

test("a neighbour's keys neither stop the freezing of a service nor prune the backups that it keeps", async () => {
  await apply('db', 'web', 'cache');
  await setOn('db', { 'backups.repository': 'offsite' });
  await setOn('web', { ...DAILY, 'backups.keep': '3', 'backups.quiesce': 'false' });
  expect(await valuesOf('backups.quiesce')).toEqual({ db: undefined, web: 'false', cache: undefined });
  expect(await valuesOf('backups.keep')).toEqual({ db: undefined, web: '3', cache: '3' });
});

test.each<[string, ConfigMap]>([
  ['also', DAILY],
  ['only', { 'backups.schedule': '@daily' }],
])('a schedule outlasts its service if a profile %s names the repository', async (_, keys) => {
  const profile = (repository: string): Promise<unknown> =>
    slice.ok('PATCH', '/1.0/profiles/default', { config: { 'backups.repository': repository } });
  await profile('offsite');
  try {
    await apply('db', 'web');
    await setOn('db', keys);
    await apply('web', 'cache');
    expect(await valuesOf('backups.schedule')).toEqual({ web: '@daily', cache: '@daily' });
  } finally {
    await profile('');
  }
});

test('the edit of one service says that it ends the backups of the others', async () => {
  const warningOf = async (config: ConfigMap): Promise<string> =>
    decodeURIComponent(String((await slice.ask('PATCH', '/1.0/instances/db', { config })).headers['x-incus-warning'] ?? ''));
  await apply('db', 'web');
  expect(await warningOf(DAILY)).not.toContain('other services');
  expect(await warningOf({ 'backups.schedule': '' })).toContain('also changes backups.repository, backups.schedule of its other services');
});

test('the operator of one service cannot end the backups of the others', async () => {
  await apply('db', 'web');
  await setOn('db', DAILY);
  const operator = await RoleHolder.withRoles(slice, 'of-db', { role: 'operator', type: 'instance', name: 'db' });
  const edit = (config: ConfigMap): Promise<string> => operator.errorOf('PATCH', '/1.0/instances/db', { config });
  expect(await edit({ 'backups.schedule': '' })).toContain('you must be allowed to edit all its services');
  expect([await edit({ 'user.note': 'new' }), await policy()]).toEqual(['', DAILY]);
});

test('a replicated service that ran starts despite boot.autostart=false', async () => {
  await apply('db');
  const keys = {
    'boot.autostart': 'false',
    'replication.members': 'two',
    'user.compose.service': 'db',
    'volatile.last_state.power': 'RUNNING',
  };
  const db = slice.store.readNow((view) => getInstance(view, 'default', 'db'));
  expect(wantsAutostart({ ...db, expandedConfig: keys })).toBe(true);
});

test('a viewer cannot unset the keys of a stack of which only a network is left', async () => {
  const network = { kind: 'network', name: 'shop', type: 'mesh', config: { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' } };
  await done('POST', '/1.0/x-apply', { ...shop([]), objects: [network, { kind: 'instance', name: 'db' }] });
  await slice.ok('PATCH', STACK, { config: DAILY });
  await done('DELETE', '/1.0/instances/db');
  const viewer = await RoleHolder.withRoles(slice, 'viewers', { role: 'viewer', type: 'project', name: 'default' });
  expect(await viewer.errorOf('PATCH', STACK, { config: { 'backups.schedule': '' } })).toContain('you must be allowed to create instances');
  expect(await policy()).toEqual(DAILY);
});

test('a restriction of a project is refused if the keys of a stack would break it, and keeps a stack down that has such keys', async () => {
  const giving = (repository: string): ConfigMap => ({
    restricted: 'true',
    'features.profiles': 'true',
    'restricted.backups.repositories': repository,
  });
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: giving('offsite') });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  const post = {
    ...shop([]),
    objects: [
      { kind: 'volume', name: 'data', pool: 'pool' },
      { kind: 'instance', name: 'db', devices },
    ],
  };
  await done('POST', '/1.0/x-apply?project=tenant', post);
  await slice.ok('PATCH', `${STACK}?project=tenant`, { config: DAILY });
  const config = giving('archive');
  expect((await slice.ask('PATCH', '/1.0/projects/tenant', { config })).error).toContain('Invalid backups.repository of "db"');

  await done('DELETE', `${STACK}?project=tenant`);
  await slice.ok('PATCH', '/1.0/projects/tenant', { config });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/x-apply?project=tenant', post))).toContain('may not get the keys of its stack');
  expect(await slice.ok('GET', '/1.0/instances?project=tenant')).toEqual([]);
  await slice.ok('PATCH', `${STACK}?project=tenant`, { config: { 'backups.repository': '', 'backups.schedule': '' } });
  await done('POST', '/1.0/x-apply?project=tenant', post);
  await done('DELETE', `${STACK}?project=tenant&volumes=true`);
});

test('an instance that gives itself the mark of a stack does not decide its keys', async () => {
  await apply('db');
  const config = { 'user.apply.set': 'default/compose.shop /1.0/instances/guest', 'backups.volumes': 'stack' };
  await done('POST', '/1.0/instances', { name: 'guest', source: { type: 'none' }, config });
  await setOn('guest', DAILY);
  expect((await valuesOf('backups.schedule'))['db']).toBeUndefined();
});

test('drills of a stack need the role on the project, as those of an instance do', async () => {
  await apply('db');
  const operator = await RoleHolder.withRoles(
    slice,
    'shop',
    { role: 'viewer', type: 'project', name: 'default' },
    { role: 'operator', type: 'instance', name: 'db' },
    { role: 'operator', type: 'storage_volume', name: 'pool/data' },
  );
  expect(await operator.errorOf('PATCH', STACK, { config: DAILY })).toBe('');
  const config = { 'backups.drill.schedule': '@weekly' };
  expect(await operator.errorOf('PATCH', STACK, { config })).toContain('"operator" on project "default"');
});

test('the upgrade keeps the stronger of two schedules, and says so', async () => {
  await apply('db', 'web');
  await setOn('db', { ...DAILY, 'backups.keep': '7d' });
  await setOn('web', { ...DAILY, 'backups.schedule': '@hourly', 'backups.keep': '4w' });
  // As the schema step leaves it.
  await slice.store.transaction(async (tx) => {
    tx.run("DELETE FROM applied_sets_config WHERE key <> 'backups.keep'");
    tx.run("UPDATE applied_sets_config SET key = 'volatile.upgraded'");
  });
  slice.get(PolicyUpgrade).start();
  await until(async () => Object.keys((await policy()) ?? {}).length > 0, 10_000, 'the upgrade');
  expect(await policy()).toEqual({ ...DAILY, 'backups.schedule': '@hourly', 'backups.keep': '7d,4w' });
  const warnings = await slice.ok<Warning[]>('GET', '/1.0/warnings?recursion=1');
  expect(warnings.map(({ last_message }) => last_message).join()).toContain('The services of stack "shop" were protected differently');
});

test('a forward follows its service when that is deleted, renamed in the file, or taken down', async () => {
  const network = { kind: 'network', name: 'shop', type: 'mesh', config: { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' } };
  const applyWith = (name: string, host: number): Promise<void> => {
    const eth0 = { type: 'nic', network: 'shop', 'ipv4.address': `10.9.0.${host}` };
    const objects = [network, { kind: 'volume', name: 'data', pool: 'pool' }, { kind: 'instance', name, devices: { eth0 } }];
    return done('POST', '/1.0/x-apply', { ...shop([]), objects });
  };
  const targets = async (): Promise<string[]> =>
    (await slice.ok<NetworkForward>('GET', '/1.0/networks/shop/forwards/192.0.2.7')).ports.map((port) => port.target_address);
  await applyWith('db', 10);
  const ports = [{ protocol: 'tcp', listen_port: '80', target_address: '10.9.0.10' }];
  await slice.ok('POST', '/1.0/networks/shop/forwards', { listen_address: '192.0.2.7', ports });

  await done('DELETE', '/1.0/instances/db');
  await applyWith('db', 11);
  expect(await targets()).toEqual(['10.9.0.11']);
  await applyWith('web', 12);
  expect(await targets()).toEqual(['10.9.0.12']);
  await done('DELETE', STACK);
  await applyWith('web', 13);
  expect(await targets()).toEqual(['10.9.0.13']);
});

const MESH = { kind: 'network', name: 'shop', type: 'mesh', config: { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' } };

/** @param hosts The last number of the address of each service. */
function applyOnMesh(hosts: Readonly<Record<string, number>>, config: ConfigMap = {}): Promise<void> {
  const services = Object.entries(hosts).map(([name, host]) => {
    const eth0 = { type: 'nic', network: 'shop', 'ipv4.address': `10.9.0.${host}` };
    return { kind: 'instance', name, state: 'running', restart: true, config, devices: { eth0 } };
  });
  return done('POST', '/1.0/x-apply', { ...shop([]), objects: [MESH, { kind: 'volume', name: 'data', pool: 'pool' }, ...services] });
}

test('a load balancer follows its services when they get different addresses, or are taken down', async () => {
  const contentAt = (db: number, web: number): object => ({
    backends: Object.entries({ db, web }).map(([name, host]) => ({ name, target_address: `10.9.0.${host}` })),
    ports: [{ protocol: 'tcp', listen_port: '80', target_backend: ['db', 'web'] }],
  });
  const stored = async (): Promise<object> => {
    const { backends, ports } = await slice.ok<NetworkLoadBalancer>('GET', '/1.0/networks/shop/load-balancers/192.0.2.8');
    return {
      backends: backends.sort((a, b) => a.name.localeCompare(b.name)),
      ports: ports.map((port) => ({ ...port, target_backend: port.target_backend.sort() })),
    };
  };
  await applyOnMesh({ db: 10, web: 20 });
  await slice.ok('POST', '/1.0/networks/shop/load-balancers', { listen_address: '192.0.2.8', ...contentAt(10, 20) });
  await applyOnMesh({ db: 11, web: 20 });
  expect(await stored()).toMatchObject(contentAt(11, 20));
  await done('DELETE', STACK);
  await applyOnMesh({ db: 12, web: 22 });
  expect(await stored()).toMatchObject(contentAt(12, 22));
}, 60_000);

test('a rollback gives a forward its former target port, and keeps a port that was added', async () => {
  const url = '/1.0/networks/shop/forwards/192.0.2.7';
  const port = (listen_port: string, target_port: string): object => ({
    protocol: 'tcp',
    listen_port,
    target_port,
    target_address: '10.9.0.10',
  });
  await applyOnMesh({ db: 10 });
  await slice.ok('POST', '/1.0/networks/shop/forwards', { listen_address: '192.0.2.7', ports: [port('80', '3000')] });
  await applyOnMesh({ db: 10 }, { 'limits.kernel.nofile': '200' });
  await slice.ok('PUT', url, { ports: [port('80', '4000'), port('81', '4001')] });
  await done('POST', STACK, { action: 'rollback' });
  expect(await slice.ok('GET', url)).toMatchObject({ ports: [port('80', '3000'), port('81', '4001')] });
}, 60_000);

test('a forward follows its service when a new network takes the place of its NIC', async () => {
  const mesh = (name: string, net: number): object => ({
    kind: 'network',
    name,
    type: 'mesh',
    config: { 'ipv4.address': `10.9.${net}.1/24`, 'ipv6.address': 'none' },
  });
  const applyWith = (devices: object): Promise<void> =>
    done('POST', '/1.0/x-apply', { ...shop([]), objects: [mesh('shop', 0), mesh('back', 1), { kind: 'instance', name: 'db', devices }] });
  const address = (): string =>
    slice.store.readNow((view) => view.get<{ ipv4: string }>("SELECT ipv4 FROM mesh_ports WHERE name = 'db' AND ipv4 LIKE '10.9.0.%'"))
      ?.ipv4 ?? 'none';
  await applyWith({ eth0: { type: 'nic', network: 'shop' } });
  const ports = [{ protocol: 'tcp', listen_port: '80', target_address: address() }];
  await slice.ok('POST', '/1.0/networks/shop/forwards', { listen_address: '192.0.2.7', ports });
  await applyWith({ eth0: { type: 'nic', network: 'back' }, eth1: { type: 'nic', network: 'shop' } });
  const forward = await slice.ok<NetworkForward>('GET', '/1.0/networks/shop/forwards/192.0.2.7');
  expect(forward.ports).toMatchObject([{ target_address: address() }]);
});

test('a forward does not go to an instance that has given itself the mark, and "down" names the load balancers that it deletes', async () => {
  const config = { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' };
  const devices = { eth0: { type: 'nic', network: 'shop', 'ipv4.address': '10.9.0.10' } };
  const db = { kind: 'instance', name: 'shop-db', config: { 'user.compose.service': 'db' }, devices };
  const objects = [{ kind: 'network', name: 'shop', type: 'mesh', config }, db];
  await done('POST', '/1.0/x-apply', { ...shop([]), objects });
  const ports = [{ protocol: 'tcp', listen_port: '80', target_address: '10.9.0.10' }];
  await slice.ok('POST', '/1.0/networks/shop/forwards', { listen_address: '192.0.2.7', ports });
  await done('DELETE', '/1.0/instances/shop-db');
  await done('POST', '/1.0/instances', {
    name: 'guest',
    source: { type: 'none' },
    config: { 'user.apply.set': 'default/compose.shop /1.0/instances/guest', 'user.compose.service': 'db' },
    devices: { eth0: { type: 'nic', network: 'shop', 'ipv4.address': '10.9.0.66' } },
  });
  await done('POST', '/1.0/x-apply', { ...shop([]), prune: false, objects });
  expect((await slice.ok<NetworkForward>('GET', '/1.0/networks/shop/forwards/192.0.2.7')).ports).toMatchObject(ports);

  await slice.ok('POST', '/1.0/networks/shop/load-balancers', { listen_address: '192.0.2.8' });
  const down = await slice.ask('DELETE', STACK);
  expect(await slice.outcome(down)).toBe('');
  expect(JSON.stringify(await slice.ok('GET', down.operation))).toContain('The load balancer of 192.0.2.8 was deleted');
  await apply('db');
});

test('a server that joins a cluster brings the keys of its stacks', async () => {
  await apply('db');
  await slice.ok('PATCH', STACK, { config: DAILY });
  const { own } = slice.store.readNow((view) => readServerContent(view, 1));
  await slice.store.transaction(async (tx) => void tx.run('DELETE FROM applied_sets'));
  await putOwnContent(slice.store, { own }, 1);
  expect(await valuesOf('backups.schedule')).toEqual({ db: '@daily' });
});

test.each([
  [{ 'limits.cpu': '1' }, 'A stack has no key "limits.cpu"'],
  [{ ...DAILY, 'backups.schedule': 'often' }, 'Invalid value for backups.schedule'],
  [{ 'backups.schedule': '@daily' }, 'The stack has no backups.repository'],
  [{ 'replication.members': 'nobody' }, 'which is not a cluster member'],
])('%j is refused', async (config, error) => {
  await apply('db');
  expect((await slice.ask('PATCH', STACK, { config })).error).toContain(error);
  expect(await policy()).toEqual({});
});

test('the name of a stack in a request for an instance leads to the commands for stacks', async () => {
  await apply('db', 'web');
  expect(JSON.stringify(await slice.ask('GET', '/1.0/instances/shop'))).toContain('shop is a stack, with the instances db, web');
});
