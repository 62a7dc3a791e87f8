import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { ChangePlan } from '@incus/api/server/change-plan.js';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { getInstance, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { type Project, World } from '../../../../../test/fixtures/admission/world.js';
import { until } from '../../core/deadline.js';

const KEY = 'ingress.routes';
const GRANTS = 'restricted.ingress.domains';
const SHOP = 'shop.localhost:80';
const TAKEN = 'a route of a different project overlaps it';

let world: World;
let home: Project;
let away: Project;
beforeAll(async () => {
  world = await World.start();
});
afterAll(() => world.slice.dispose());
beforeEach(async () => {
  home = await world.project();
  away = await world.project();
  await home.must('POST', 'instances', { name: 'web', source: { type: 'none' }, config: { [KEY]: SHOP } });
  await away.must('POST', 'instances', { name: 'rival', source: { type: 'none' } });
});
afterEach(async () => {
  for (const { name } of [home, away]) await world.slice.ok('DELETE', `/1.0/projects/${name}?force=1`);
});

const configOf = async (project: Project, name: string) => (await project.get<Instance>(`instances/${name}`)).config;
const routesOf = async (project: Project, name: string) => (await configOf(project, name))[KEY] ?? '';
const set = (project: Project, name: string, value: string) => project.attempt('PATCH', `instances/${name}`, { config: { [KEY]: value } });
const configure = async ({ name }: Project, config: ConfigMap) =>
  (await world.slice.ask('PATCH', `/1.0/projects/${name}`, { config })).error;
const create = (name: string, config: ConfigMap, source: object = { type: 'none' }) =>
  home.must('POST', 'instances', { name, config, source });

async function exported(): Promise<(name: string) => Promise<string>> {
  await home.must('POST', 'instances/web/backups', { name: 'b', compression_algorithm: 'none' });
  const file = readFileSync(join(world.slice.dir, 'backups', 'instances', `${home.name}_web`, 'b'));
  return async (name) => {
    await home.must('POST', 'instances', file, { 'content-type': 'application/octet-stream', 'x-incus-name': name });
    return routesOf(home, name);
  };
}

/** Sends `web` to `far`, as a different server would. */
async function migrate(config: ConfigMap, refresh = false): Promise<void> {
  const sink = await away.ask('POST', 'instances', { name: 'far', config, source: { type: 'migration', mode: 'push', refresh } });
  const { metadata: secrets } = sink.metadata as { metadata: ConfigMap };
  await home.must('POST', 'instances/web', {
    migration: true,
    target: { operation: `${world.url}${sink.operation}`, secrets, certificate: world.certificate },
  });
  expect(await world.result(sink)).toBe('');
}

async function planned(body: object): Promise<string[]> {
  const { effects } = await world.slice.ok<ChangePlan>('POST', `/1.0/instances/web/x-plan?project=${home.name}`, body);
  return effects.filter(({ kind }) => kind === 'route').map(({ effect, name }) => `${effect} ${name}`);
}

test('a host belongs to one project, with all its paths and wildcards', async () => {
  expect(await set(home, 'web', 'SHOP.localhost.,*.apps.localhost')).toBe('');
  for (const route of [SHOP, 'shop.localhost/api', '*.localhost', 'x.apps.localhost', '*.apps.localhost/a']) {
    const refusal = await set(away, 'rival', route);
    expect(refusal).toContain(TAKEN);
    expect(refusal).not.toMatch(new RegExp(`web|${home.name}`));
  }
  expect(await set(away, 'rival', 'myshop.localhost,a.shop.localhost,apps.localhost,a.b.apps.localhost')).toBe('');
  expect(await home.attempt('PATCH', 'profiles/default', { config: { [KEY]: 'p.localhost' } })).toContain('A profile cannot have');
});

test('the store refuses a taken host in rows that pass no admission', async () => {
  const writing = world.slice.store.transaction(async (tx) =>
    patchInstanceConfig(tx, getInstance(tx, away.name, 'rival').id, { [KEY]: SHOP }),
  );
  await expect(writing).rejects.toThrow(TAKEN);
});

test('the longest grant decides, and no change of grants leaves a route outside', async () => {
  expect(await configure(home, { restricted: 'true' })).toContain('Route "shop.localhost" of instance "web" would be outside');
  expect(await configure(away, { [GRANTS]: 'localhost' })).toContain('A different project has a route');
  expect(await configure(home, { restricted: 'true', [GRANTS]: 'shop.localhost, team.localhost' })).toBe('');
  expect(await configure(away, { [GRANTS]: 'localhost' })).toBe('');
  for (const route of ['a.team.localhost', '*.localhost', SHOP]) expect(await set(away, 'rival', route)).toContain('overlaps a domain of');
  expect(await set(away, 'rival', 'myteam.localhost')).toBe('');
  expect(await set(home, 'web', 'myteam.localhost')).toContain('must be in shop.localhost, team.localhost');
  expect(await configure(home, { [GRANTS]: 'team.localhost' })).toContain('would be outside');
  expect(await home.attempt('POST', 'instances/web', { migration: true, project: away.name })).toContain('overlaps a domain of');
});

test('the operator of one instance can neither join nor shadow the route of a different one', async () => {
  const { slice } = world;
  await create('own', {});
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', {
    name: 'own',
    roles: [{ role: 'operator', type: 'instance', project: home.name, name: 'own' }],
  });
  const { token } = await slice.ok<{ token: string }>('POST', '/1.0/x-auth/tokens', { name: 'own', groups: ['own'] });
  const client = await slice.client('own');
  const headers = { authorization: `Bearer ${token}` };
  const setOwn = (value: string) =>
    world.result(slice.askTls(client, 'PATCH', `/1.0/instances/own?project=${home.name}`, { config: { [KEY]: value } }, headers));
  for (const route of [SHOP, 'shop.localhost/login', '*.localhost'])
    expect(await setOwn(route)).toContain('an instance that you may not edit');
  expect(await set(home, 'own', SHOP)).toBe('');
  expect(await setOwn('shop.localhost:81,own.localhost')).toBe('');
  const { metadata } = await slice.askTls(client, 'GET', '/1.0/x-routes?all-projects=true', undefined, headers);
  expect(metadata).toHaveLength(2);
  expect(JSON.stringify(metadata)).not.toContain('web');
});

test('a route follows rebuild, rename and move, unless it would be in two projects', async () => {
  expect(await planned({ action: 'move', move: { name: 'site' } })).toEqual(['keep shop.localhost']);
  expect(await planned({ action: 'delete' })).toEqual(['delete shop.localhost']);
  await home.must('POST', 'instances/web/rebuild', { source: { type: 'none' } });
  await home.must('POST', 'instances/web', { name: 'site' });
  await create('second', { [KEY]: SHOP });
  const move = () => home.attempt('POST', 'instances/site', { migration: true, pool: 'other', project: away.name });
  expect(await move()).toContain(TAKEN);
  await home.must('DELETE', 'instances/second');
  expect(await move()).toBe('');
  expect(await routesOf(away, 'site')).toBe(SHOP);
});

test('a copy has only the routes that the user gives it, also after a restore of its snapshot', async () => {
  await home.must('POST', 'instances/web/snapshots', { name: 's' });
  await create('plain', {}, { type: 'copy', source: 'web' });
  await create('old', { [KEY]: SHOP }, { type: 'copy', source: 'web/s' });
  await create('staging', { [KEY]: `${SHOP},staging.localhost` }, { type: 'copy', source: 'web' });
  await home.must('DELETE', 'instances/web');
  await home.must('PUT', 'instances/plain', { restore: 's' });
  expect(await Promise.all(['plain', 'old', 'staging'].map((name) => routesOf(home, name)))).toEqual(['', '', 'staging.localhost']);
});

test.each([true, false])('a refresh leaves the routes of its target alone (in one request: %s)', async (x_refresh_config) => {
  await set(away, 'rival', 'staging.localhost:80');
  const config = await configOf(home, 'web');
  const source = { type: 'copy', source: 'web', project: home.name, refresh: true, x_refresh_config };
  await away.must('POST', 'instances', { name: 'rival', config, source });
  if (!x_refresh_config) await away.must('PUT', 'instances/rival', { config, profiles: ['default'] });
  expect(await routesOf(away, 'rival')).toBe('staging.localhost:80');
});

test('a move by copy and deletion hands the routes over', async () => {
  await away.must('POST', 'instances', {
    name: 'moved',
    config: await configOf(home, 'web'),
    source: { type: 'copy', source: 'web', project: home.name },
  });
  expect(await routesOf(away, 'moved')).toBe('');
  await home.must('DELETE', 'instances/web');
  const hasRoute = () => world.slice.store.readNow((view) => getInstance(view, away.name, 'moved')).config[KEY] === SHOP;
  expect(await until(hasRoute, 10_000, 10)).toBe(true);
});

test.each([
  ['move', { 'volatile.uuid': '6f1c2a52-7c55-4d0e-9a39-0d5c6f1f7a10' }, 'far.localhost'],
  ['copy', {}, ''],
])('a %s from a different server is not refused for a taken host', async (_way, identity, routes) => {
  const config = { ...identity, [KEY]: `${SHOP},far.localhost` };
  await migrate(config);
  expect(await routesOf(away, 'far')).toBe(routes);
});

test('the PUT that ends a refresh from a different server leaves the routes alone, and an edit changes them', async () => {
  await configure(away, { restricted: 'true', [GRANTS]: 'far.localhost' });
  const put = (config: ConfigMap) => away.must('PUT', 'instances/far', { config, profiles: ['default'] });
  const idmaps = async () => Object.fromEntries(Object.entries(await configOf(away, 'far')).filter(([key]) => key.includes('idmap')));
  const identity = { 'volatile.uuid': '6f1c2a52-7c55-4d0e-9a39-0d5c6f1f7a10' };
  const source = { ...identity, [KEY]: 'far.localhost' };
  const refresh = async (config: ConfigMap) => {
    await migrate(config, true);
    await put({ ...config, ...(await idmaps()) });
    return routesOf(away, 'far');
  };
  expect(await refresh(source)).toBe('');
  const maps = await idmaps();
  await set(away, 'far', 'own.far.localhost');
  for (const config of [source, identity]) expect(await refresh({ ...config, ...maps })).toBe('own.far.localhost');
  expect(await configOf(away, 'far')).not.toHaveProperty(['volatile.ingress.refresh']);

  await migrate({ ...source, ...maps }, true);
  await put({ ...(await configOf(away, 'far')), ...source });
  expect(await routesOf(away, 'far')).toBe('far.localhost');
});

test('an import gets its routes only when the original is gone, and shares one only under its own name', async () => {
  await set(home, 'web', `${SHOP},taken.localhost,free.localhost`);
  const importAs = await exported();
  expect(await importAs('beside')).toBe('');
  await home.must('DELETE', 'instances/web');
  await create('second', { [KEY]: SHOP });
  await set(away, 'rival', 'taken.localhost');
  expect(await importAs('old')).toBe('free.localhost');
  await home.must('DELETE', 'instances/old');
  await configure(home, { 'limits.routes': '2' });
  expect(await importAs('web')).toBe(SHOP);
});

test('a restore brings back no route that was removed, and neither does an import', async () => {
  await set(home, 'web', `${SHOP},removed.localhost`);
  await home.must('POST', 'instances/web/snapshots', { name: 's' });
  const importAs = await exported();
  await set(home, 'web', 'shop.localhost:3000,later.localhost');
  await home.must('PUT', 'instances/web', { restore: 's' });
  expect(await routesOf(home, 'web')).toBe(`${SHOP},later.localhost`);
  await home.must('DELETE', 'instances/web');
  expect(await importAs('web')).toBe(SHOP);
});

test('a rewind of policy keeps later routes, and brings back only those that are free', async () => {
  await set(home, 'web', `${SHOP},taken.localhost,given.localhost,free.localhost`);
  await home.must('POST', 'instances/web/snapshots', { name: 's' });
  await set(home, 'web', 'shop.localhost:3000,later.localhost');
  await set(away, 'rival', 'taken.localhost');
  await create('successor', { [KEY]: 'given.localhost' });
  const answer = await home.ask('PUT', 'instances/web', { restore: 's', x_policy: 'rewind' });
  expect(await world.result(answer)).toBe('');
  expect(await routesOf(home, 'web')).toBe(`${SHOP},free.localhost,later.localhost`);
  const { metadata } = await world.slice.ok<{ metadata: ConfigMap }>('GET', answer.operation);
  expect(metadata['x_warning']).toMatch(/"taken.localhost" is left out.*"given.localhost" is left out/);
});

test('the rollback of an applied instance undoes the routes of the update', async () => {
  await create('replica', { [KEY]: SHOP, [APPLY_KEYS.set]: `${home.name}/site /1.0/instances/replica` });
  await home.must('POST', 'instances/replica/snapshots', { name: 's' });
  await set(home, 'replica', 'later.localhost');
  await home.must('PUT', 'instances/replica', { restore: 's', x_policy: 'rewind' });
  expect(await routesOf(home, 'replica')).toBe(SHOP);
});

test('the list groups shared routes, and says with the health report that the proxy is off', async () => {
  await create('second', { [KEY]: 'shop.localhost:81,shop.localhost/api' });
  expect((await home.get<Route[]>('x-routes')).map(({ url }) => url)).toEqual(['https://shop.localhost', 'https://shop.localhost/api']);
  expect(await away.get('x-routes')).toEqual([]);
  expect(await home.get('x-routes?instance=web')).toMatchObject([
    { status: 'failed', backends: [{ port: 80 }, { port: 81 }], checks: { proxy: { status: 'failed' }, dns: { status: 'ok' } } },
  ]);
  const { findings } = await world.slice.ok<HealthReport>('GET', '/1.0/x-health');
  expect(findings.filter(({ check }) => check === 'route')).toMatchObject([{ x_code: 'proxy-off' }]);
});

test('a route without a port follows the only HTTP port of the image', async () => {
  await set(home, 'web', `${SHOP},shop.localhost/api`);
  for (const [exposed, port] of Object.entries({ '22,3000': 3000, '80,3000': 80, '3000,3001': 80, '1.5,70000,x': 80 })) {
    await world.slice.store.transaction(async (tx) =>
      patchInstanceConfig(tx, getInstance(tx, home.name, 'web').id, { 'image.oci.ports': exposed }),
    );
    expect(await home.get('x-routes')).toMatchObject([{ backends: [{ port: 80 }] }, { backends: [{ port }] }]);
  }
});
