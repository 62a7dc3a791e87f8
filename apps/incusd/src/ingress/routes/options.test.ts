/** Who may set the options of routes, who sees them, and where they go with their instance. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { KeptRouteLock } from '@incus/api/ingress/route-locks.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type Project, World } from '../../../../../test/fixtures/admission/world.js';

const KEY = 'ingress.routes';
const SHOP = 'shop.localhost';
const PASSWORD = `${KEY}.${SHOP}.password`;
const LOCKED = { [KEY]: SHOP, [PASSWORD]: 'ann:hunter2-and-more' };

let world: World;
let home: Project;
let away: Project;
beforeAll(async () => {
  world = await World.start();
});
afterAll(() => world.slice.dispose());
beforeEach(async () => {
  [home, away] = [await world.project(), await world.project()];
  await home.must('POST', 'instances', { name: 'web', source: { type: 'none' }, config: LOCKED });
  await away.must('POST', 'instances', { name: 'rival', source: { type: 'none' } });
});
afterEach(async () => {
  for (const { name } of [home, away]) await world.slice.ok('DELETE', `/1.0/projects/${name}?force=1`);
});

const set = (project: Project, name: string, config: ConfigMap) => project.attempt('PATCH', `instances/${name}`, { config });
const setServer = async (config: ConfigMap) => (await world.slice.ask('PATCH', '/1.0', { config })).error;
const configOf = async (project: Project, name: string) => (await project.get<Instance>(`instances/${name}`)).config;
const keysOf = async (project: Project, name: string) =>
  Object.fromEntries(Object.entries(await configOf(project, name)).filter(([key]) => key.startsWith(KEY)));

/** Asks with one role. */
async function userWith(name: string, role: object) {
  const { slice } = world;
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name, roles: [role] });
  const { token } = await slice.ok<{ token: string }>('POST', '/1.0/x-auth/tokens', { name, groups: [name] });
  const client = await slice.client(name);
  return (method: Parameters<typeof slice.askTls>[1], url: string, body?: object) =>
    slice.askTls(client, method, url, body, { authorization: `Bearer ${token}` });
}

test('a viewer sees who may log in and the log, but no password', async () => {
  const ask = await userWith('viewer', { role: 'viewer', type: 'project', name: home.name });
  const inHome = (path: string) => ask('GET', `/1.0/${path}${path.includes('?') ? '&' : '?'}project=${home.name}`);
  const seen = await Promise.all(['x-routes', 'instances/web', 'instances?recursion=2', `x-route-log?route=${SHOP}`].map(inHome));
  expect(seen.map(({ error }) => error)).toEqual(['', '', '', '']);
  expect(seen[0]?.metadata).toMatchObject([{ options: { password: 'ann', allow: '127.0.0.0/8,::1/128' } }]);
  expect(JSON.stringify(seen)).not.toContain('hunter2');
  expect((await world.slice.ask('GET', `/1.0/x-route-log?route=${SHOP}&project=${away.name}`)).error).toContain('not found');
});

test('a wrong option is refused, in an instance and in a profile', async () => {
  expect(await set(home, 'web', { [`${KEY}.shop.localhots.allow`]: 'private' })).toContain('belongs to no route');
  expect(await set(home, 'web', { [`${KEY}.${SHOP}.alow`]: 'private' })).toContain('Unknown configuration key');
  expect(await set(home, 'web', { [`${KEY}.${SHOP}.to`]: '127.0.0.1' })).toContain('only a route of the server');
  expect(await home.attempt('PATCH', 'profiles/default', { config: { [PASSWORD]: 'a:b' } })).toContain('A profile cannot have');
});

test('the operator of one instance cannot change the options of a route that it shares', async () => {
  await home.must('POST', 'instances', { name: 'own', source: { type: 'none' }, config: { [KEY]: SHOP } });
  const ask = await userWith('sharer', { role: 'operator', type: 'instance', project: home.name, name: 'own' });
  const config = { [`${KEY}.${SHOP}.redirect`]: 'elsewhere.example' };
  expect(await world.result(ask('PATCH', `/1.0/instances/own?project=${home.name}`, { config }))).toContain('that you may not edit');
  expect(await home.get('x-routes')).toMatchObject([{ options: { password: 'ann' } }]);
});

test('redirects that lead to each other fail', async () => {
  const circle = { [`${KEY}.a.localhost.redirect`]: 'b.localhost', [`${KEY}.b.localhost.redirect`]: 'https://a.localhost/' };
  expect(await set(away, 'rival', { [KEY]: 'a.localhost,b.localhost', ...circle })).toBe('');
  expect((await away.get<Route[]>('x-routes')).map(({ checks }) => checks.backend.status)).toEqual(['failed', 'failed']);
});

test('only one project has the default route, and no restricted one', async () => {
  await world.slice.ok('PATCH', `/1.0/projects/${away.name}`, {
    config: { restricted: 'true', 'restricted.ingress.domains': 'team.test' },
  });
  expect(await set(away, 'rival', { [KEY]: '*' })).toContain('is not allowed in project');
  await world.slice.ok('PATCH', `/1.0/projects/${away.name}`, { config: { restricted: 'false' } });
  expect(await set(home, 'web', { [KEY]: `${SHOP},*` })).toBe('');
  expect(await set(away, 'rival', { [KEY]: '*' })).toContain('a route of a different project overlaps it');
  expect(await home.get('x-routes?route=*')).toMatchObject([{ name: '*', backends: [{ port: 443 }], options: { passthrough: 'true' } }]);
});

test('a route of the server has its host alone, and only administrators see it', async () => {
  const own = (host: string, to = '192.0.2.9'): ConfigMap => ({ [KEY]: `${host}:5000`, [`${KEY}.${host}.to`]: to });
  expect(await setServer(own(SHOP))).toContain('a route of a different project overlaps it');
  expect(await setServer({ [KEY]: 'nas.localhost' })).toContain('needs the option');
  expect(await setServer({ ...own('nas.localhost', '127.0.0.1'), 'ingress.address': '0.0.0.0', 'ingress.http_port': '5000' })).toContain(
    'the proxy itself',
  );
  expect(await setServer(own('nas.localhost'))).toBe('');
  expect(await set(away, 'rival', { [KEY]: 'nas.localhost/login' })).toContain('a route of a different project overlaps it');

  const ask = await userWith('operator', { role: 'operator', type: 'project', name: 'default' });
  const post = { name: 'near', source: { type: 'none' }, config: { [KEY]: 'nas.localhost/login' } };
  expect(await world.result(ask('POST', '/1.0/instances', post))).toContain('that you may not edit');
  expect((await ask('GET', '/1.0/x-routes')).metadata).toEqual([]);
  expect((await ask('GET', '/1.0/x-route-log?route=nas.localhost')).error).toContain('not found');
  expect(await world.slice.ok<Route[]>('GET', '/1.0/x-routes')).toMatchObject([
    { backends: [{ instance: '', address: '192.0.2.9', port: 5000 }] },
  ]);
  expect(await setServer({ [KEY]: '', [`${KEY}.nas.localhost.to`]: '' })).toBe('');
});

test('options follow a move, and a copy gets none', async () => {
  await home.must('POST', 'instances', { name: 'copy', source: { type: 'copy', source: 'web' } });
  expect(await keysOf(home, 'copy')).toEqual({});
  await home.must('POST', 'instances/web', { migration: true, pool: 'other', project: away.name });
  expect(await keysOf(away, 'web')).toEqual(LOCKED);
});

test('options of two times that do not fit together block no restore', async () => {
  expect(await set(home, 'web', { [PASSWORD]: '', [`${KEY}.${SHOP}.passthrough`]: 'true' })).toBe('');
  await home.must('POST', 'instances/web/snapshots', { name: 's' });
  expect(await set(home, 'web', { ...LOCKED, [KEY]: `${SHOP},${SHOP}/api`, [`${KEY}.${SHOP}.passthrough`]: '' })).toBe('');
  await home.must('PUT', 'instances/web', { restore: 's' });
  expect((await home.get<Route[]>('x-routes'))[0]?.options).toEqual({ allow: '127.0.0.0/8,::1/128', password: 'ann' });
});

test('a refresh leaves the options of its target alone, also where both have the same route', async () => {
  await home.must('POST', 'instances', { name: 'source', source: { type: 'none' }, config: { [KEY]: SHOP } });
  const config = await configOf(home, 'source');
  await home.must('POST', 'instances', { name: 'web', config, source: { type: 'copy', source: 'source', refresh: true } });
  await home.must('PUT', 'instances/web', { config, profiles: ['default'] });
  expect(await keysOf(home, 'web')).toEqual(LOCKED);
});

test('a private name takes only private visitors, unless its route allows others', async () => {
  await set(away, 'rival', { [KEY]: 'nas.lan' });
  const allowed = async () => (await away.get<Route[]>('x-routes'))[0]?.options?.allow;
  expect(await allowed()).toBe('private');
  await set(away, 'rival', { [`${KEY}.nas.lan.allow`]: 'any' });
  expect(await allowed()).toBe('any');
});

describe('a lock belongs to the name', () => {
  const OPEN = { [KEY]: SHOP };
  const create = (project: Project, name: string, config: ConfigMap) =>
    project.attempt('POST', 'instances', { name, source: { type: 'none' }, config });
  const usersOf = async (project: Project) =>
    Object.fromEntries((await project.get<Route[]>('x-routes')).map(({ name, options }) => [name, options?.password ?? '']));
  const unlock = async (project: Project, name: string) =>
    (await world.slice.ask('DELETE', `/1.0/x-route-locks?project=${project.name}&route=${name}`)).error;

  test('it covers the paths below it, also after its own route has ended, unless a path says that it is open', async () => {
    const paths = ['api', 'hook', 'public'].map((path) => `${SHOP}/${path}`);
    const open = { [`${KEY}.${paths[1]}.password`]: 'none', [`${KEY}.${paths[2]}.allow`]: 'any' };
    expect(await create(home, 'api', { [KEY]: paths.join(), ...open })).toBe('');
    await home.must('DELETE', 'instances/web');
    expect(Object.values(await usersOf(home))).toEqual(['ann', '', '']);
    expect((await home.get<Route[]>('x-routes'))[0]?.locked_by).toEqual([SHOP]);
    expect([await unlock(home, SHOP), await unlock(home, SHOP)]).toEqual(['', expect.stringContaining('No lock is kept')]);
    expect(Object.values(await usersOf(home))).toEqual(['', '', '']);
  });

  test('that of a wildcard covers its hosts', async () => {
    expect(await create(home, 'one', { [KEY]: `one.${SHOP}` })).toBe('');
    expect(await create(home, 'all', { [KEY]: `*.${SHOP}`, [`${KEY}.*.${SHOP}.password`]: 'bob:long enough now' })).toBe('');
    expect(await usersOf(home)).toMatchObject({ [`one.${SHOP}`]: 'bob' });
  });

  test('it passes to a sharer, and to the next route of that name', async () => {
    expect(await create(home, 'twin', OPEN)).toBe('');
    await home.must('DELETE', 'instances/web');
    expect(await keysOf(home, 'twin')).toEqual(LOCKED);
    expect([await set(home, 'twin', { [KEY]: '' }), await keysOf(home, 'twin')]).toEqual(['', {}]);
    expect(await home.get<KeptRouteLock[]>('x-route-locks')).toEqual([{ name: SHOP, project: home.name, allow: '', users: ['ann'] }]);
    expect([await create(home, 'next', OPEN), await keysOf(home, 'next'), await home.get('x-route-locks')]).toEqual(['', LOCKED, []]);
    expect([await set(home, 'next', { [PASSWORD]: '' }), await keysOf(home, 'next')]).toEqual(['', OPEN]);
  });

  test('a different project gets neither the lock nor an open route, and the operator of one instance not the name', async () => {
    await home.must('POST', 'instances', { name: 'own', source: { type: 'none' } });
    await home.must('DELETE', 'instances/web');
    const ask = await userWith('taker', { role: 'operator', type: 'instance', project: home.name, name: 'own' });
    expect(await world.result(ask('PATCH', `/1.0/instances/own?project=${home.name}`, { config: OPEN }))).toContain('you may not change');
    expect(await set(away, 'rival', OPEN)).toContain('was locked in a different project');
    expect(await set(away, 'rival', { ...OPEN, [`${KEY}.${SHOP}.allow`]: 'any' })).toBe('');
    expect(await usersOf(away)).toEqual({ [SHOP]: '' });
  });

  test('that of a route of the server stays too', async () => {
    const route = { [KEY]: 'kept.localhost', [`${KEY}.kept.localhost.to`]: '192.0.2.9' };
    const allow = `${KEY}.kept.localhost.allow`;
    const none = { [KEY]: '', [`${KEY}.kept.localhost.to`]: '', [allow]: '' };
    expect([await setServer({ ...route, [allow]: '192.0.2.1' }), await setServer(none), await setServer(route)]).toEqual(['', '', '']);
    expect(await world.slice.ok('GET', '/1.0')).toMatchObject({ config: { [allow]: '192.0.2.1' } });
    expect([await setServer({ [allow]: '' }), await setServer(none)]).toEqual(['', '']);
  });

  test('a whole configuration that lacks it is refused, and an empty value removes it', async () => {
    const { [PASSWORD]: _, ...older } = await configOf(home, 'web');
    const put = (config: ConfigMap) => home.attempt('PUT', 'instances/web', { config, profiles: ['default'] });
    expect([await put(older), await keysOf(home, 'web')]).toEqual([expect.stringContaining('would lose its lock'), LOCKED]);
    expect([await put({ ...older, [PASSWORD]: '' }), await keysOf(home, 'web')]).toEqual(['', OPEN]);
  });

  test('so is one of the server', async () => {
    const [allow, to] = [`${KEY}.stale.localhost.allow`, `${KEY}.stale.localhost.to`];
    expect(await setServer({ [KEY]: 'stale.localhost', [to]: '192.0.2.9' })).toBe('');
    const { config } = await world.slice.ok<{ config: ConfigMap }>('GET', '/1.0');
    expect(await setServer({ [allow]: '192.0.2.1' })).toBe('');
    expect((await world.slice.ask('PUT', '/1.0', { config })).error).toContain('would lose its lock');
    expect((await world.slice.ask('PUT', '/1.0', { config: { ...config, [allow]: '' } })).error).toBe('');
    expect(await setServer({ [KEY]: '', [to]: '' })).toBe('');
  });

  test.each(['', 'rewind'])('a restore with the policy "%s" lifts none', async (x_policy) => {
    expect(await set(home, 'web', { [PASSWORD]: 'none' })).toBe('');
    await home.must('POST', 'instances/web/snapshots', { name: 's' });
    expect(await set(home, 'web', LOCKED)).toBe('');
    await home.must('PUT', 'instances/web', { restore: 's', x_policy });
    expect(await keysOf(home, 'web')).toEqual(LOCKED);
  });
});
