/** The options of a stack's routes, and routes that several stacks have. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { KeptRouteLock } from '@incus/api/ingress/route-locks.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type Answer, DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

const ROUTES = 'ingress.routes';
const STACK = '/1.0/x-stacks/shop';

let slice: DaemonSlice;

const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<string> => slice.outcome(await slice.ask(...request));

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterEach(async () => {
  for (const url of await slice.ok<string[]>('GET', '/1.0/instances')) expect(await done('DELETE', `${url}?x-force=true`)).toBe('');
  for (const url of await slice.ok<string[]>('GET', '/1.0/x-stacks')) expect(await done('DELETE', `${url}?volumes=true`)).toBe('');
  for (const { name } of await slice.ok<KeptRouteLock[]>('GET', '/1.0/x-route-locks'))
    await slice.ok('DELETE', `/1.0/x-route-locks?route=${name}`);
});
afterAll(() => slice.dispose());

const service = (name: string, config: ConfigMap) => ({ kind: 'instance', name, state: 'running', restart: true, exclusive: true, config });
const stack = (name: string, config: ConfigMap, ...more: object[]) => ({
  set: `compose.${name}`,
  merge: true,
  objects: [{ kind: 'volume', name: `${name}-data`, pool: 'pool' }, service(name, config), ...more],
});
const apply = (post: object): Promise<string> => done('POST', '/1.0/x-apply', post);
const plan = (post: object): Promise<ApplyPlan> => slice.ok('POST', '/1.0/x-plans/apply', post);
const setByHand = (name: string, config: ConfigMap): Promise<Answer> => slice.ask('PATCH', `/1.0/instances/${name}`, { config });

async function routeKeysOf(name: string): Promise<ConfigMap> {
  const { config } = await slice.ok<Instance>('GET', `/1.0/instances/${name}`);
  return Object.fromEntries(Object.entries(config).filter(([key]) => key.startsWith(ROUTES)));
}

describe('the options of routes', () => {
  const FILE = { [ROUTES]: 'a.test:80', [`${ROUTES}.a.test.plain_http`]: 'true' };
  const BY_HAND = {
    [ROUTES]: 'a.test:80,hand.test:81',
    [`${ROUTES}.a.test.password`]: 'ann:secret-enough',
    [`${ROUTES}.hand.test.allow`]: 'private',
  };
  const release = (value: string, config: ConfigMap = FILE) => stack('shop', { ...config, 'limits.kernel.nofile': value });

  async function deployed(): Promise<void> {
    expect([await apply(release('100')), (await setByHand('shop', BY_HAND)).error]).toEqual(['', '']);
  }

  test('of the file are hidden in plans, cause no second change, and leave with the file, except a lock', async () => {
    const locked = release('100', { ...FILE, [`${ROUTES}.a.test.password`]: 'ann:secret-enough' });
    expect(await apply(release('100'))).toBe('');
    const { changes } = await plan(locked);
    expect(changes).toMatchObject([{ restarts: false, differences: [{ from: '', to: '(hidden)' }] }]);
    expect([await apply(locked), (await plan(locked)).changes]).toEqual(['', []]);
    const bare = { [ROUTES]: 'a.test:80' };
    const kept = { ...bare, [`${ROUTES}.a.test.password`]: 'ann:secret-enough' };
    expect([await apply({ ...release('100', bare), merge: false }), await routeKeysOf('shop')]).toEqual(['', kept]);
  });

  test('that lock a route pass to a renamed service, and the plan says what becomes public', async () => {
    const publicOf = async (post: object) => (await plan(post)).routes?.filter((route) => route.becomes_public).map(({ url }) => url);
    expect(await publicOf(release('100'))).toEqual(['https://a.test']);
    await deployed();
    const renamed = (config: ConfigMap) => ({ set: 'compose.shop', merge: true, prune: true, objects: [service('site', config)] });
    const discard = ['instance shop', 'volume pool/shop-data'];
    expect([await publicOf(renamed(FILE)), await apply({ ...renamed(FILE), discard })]).toEqual([[], '']);
    expect(await routeKeysOf('site')).toEqual({ ...FILE, [`${ROUTES}.a.test.password`]: 'ann:secret-enough' });
    expect(await publicOf(renamed({ ...FILE, [`${ROUTES}.a.test.password`]: 'none' }))).toEqual(['https://a.test']);
  });

  test('return with a route that an update has dropped, and a route that was removed by hand stays away', async () => {
    await deployed();
    expect(await apply(release('200', {}))).toBe('');
    expect((await setByHand('shop', { [ROUTES]: '' })).error).toBe('');
    const back = { ...FILE, [`${ROUTES}.a.test.password`]: 'ann:secret-enough' };
    expect([await done('POST', STACK, { action: 'rollback' }), await routeKeysOf('shop')]).toEqual(['', back]);
  });

  test('that were set by hand survive an apply, an update, a rollback, and down and up', async () => {
    await deployed();
    const all = ['', { ...FILE, ...BY_HAND }];
    expect((await plan(release('100'))).changes).toEqual([]);
    expect([await apply(release('200')), await routeKeysOf('shop')]).toEqual(all);
    expect([await done('POST', STACK, { action: 'rollback' }), await routeKeysOf('shop')]).toEqual(all);
    expect([await done('POST', STACK, { action: 'update' }), await routeKeysOf('shop')]).toEqual(all);
    expect(await done('DELETE', STACK)).toBe('');
    expect(JSON.stringify((await plan(release('100'))).notes)).not.toContain('secret');
    expect([await apply(release('100')), await routeKeysOf('shop')]).toEqual(all);
    expect([await apply(release('300')), await routeKeysOf('shop')]).toEqual(all);
  });

  test('that were set by hand after an update survive its rollback', async () => {
    expect([await apply(release('100')), await apply(release('200')), (await setByHand('shop', BY_HAND)).error]).toEqual(['', '', '']);
    expect([await done('POST', STACK, { action: 'rollback' }), await routeKeysOf('shop')]).toEqual(['', { ...FILE, ...BY_HAND }]);
  });

  test('that outlast their route block only an open successor, and protect it when it returns', async () => {
    await deployed();
    expect(await apply(release('100', { [ROUTES]: 'b.test:80' }))).toContain('"ingress.routes.a.test.password" would lose its route');
    const moved = { [ROUTES]: 'b.test:80', [`${ROUTES}.b.test.password`]: 'bob:secret-enough' };
    expect([await apply(release('100', moved)), await apply(release('200', moved))]).toEqual(['', '']);
    expect([await done('POST', STACK, { action: 'rollback' }), await done('POST', STACK, { action: 'update' })]).toEqual(['', '']);
    expect([await apply(release('100')), await routeKeysOf('shop')]).toEqual(['', { ...FILE, ...BY_HAND }]);
    expect([await apply(release('100', moved)), await done('DELETE', STACK), await apply(release('100', moved))]).toEqual(['', '', '']);
  });

  test('that no longer fit after the stack was down are refused with the way out', async () => {
    await deployed();
    const passed = release('100', { [ROUTES]: 'a.test', [`${ROUTES}.a.test.passthrough`]: 'true' });
    expect([await done('DELETE', STACK), await apply(passed)]).toEqual(['', expect.stringContaining('--exact')]);
    await slice.ok('DELETE', '/1.0/x-route-locks?route=a.test');
    expect(await apply({ ...passed, merge: false })).toBe('');
  });

  test('are not given to a copy', async () => {
    await deployed();
    expect(await done('POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'shop' } })).toBe('');
    expect(await routeKeysOf('copy')).toEqual({});
  });
});

describe('a route that a different stack has', () => {
  const SITE = { [ROUTES]: 'a.test:80' };
  const SHARED = 'Route "a.test" is shared with instance "shop"';
  const notesOf = async (post: object): Promise<string[]> => (await plan(post)).notes.map(({ message }) => message);
  const warningOf = ({ headers }: Answer): string => decodeURIComponent(String(headers['x-incus-warning'] ?? ''));

  test('is refused unless it has the option shared', async () => {
    expect(await apply(stack('shop', SITE))).toBe('');
    expect(await apply(stack('staging', SITE))).toContain('is that of instance "shop" already');
    expect((await plan(stack('staging', { [ROUTES]: 'a.test/api' }))).errors).toEqual([]);
    const shared = stack('staging', { ...SITE, [`${ROUTES}.a.test.shared`]: 'true' });
    expect([await notesOf(shared), await apply(shared)]).toEqual([[expect.stringContaining(SHARED)], '']);
  });

  test('does not block stacks that share it already', async () => {
    expect([await apply(stack('shop', SITE)), await apply(stack('staging', {}))]).toEqual(['', '']);
    await setByHand('staging', SITE);
    expect(await apply(stack('staging', { [ROUTES]: 'a.test:81' }, service('twin', SITE)))).toBe('');
  });

  test('gets a warning when it is added by hand, except within the stack', async () => {
    const post = stack('shop', SITE, service('twin', {}));
    expect([await apply(post), warningOf(await setByHand('twin', SITE))]).toEqual(['', '']);
    expect(await done('POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'shop' } })).toBe('');
    expect(warningOf(await setByHand('copy', SITE))).toContain(`${SHARED}, instance "twin"`);
    const created = await slice.ask('POST', '/1.0/instances', { name: 'new', source: { type: 'none' }, config: SITE });
    expect(await slice.outcome(created)).toBe('');
    const said = warningOf(created) + JSON.stringify(created.metadata).replaceAll('\\', '');
    expect(said).toContain('is shared with instance "copy", instance "shop", instance "twin"');
  });
});

test('a plan names the ports that become public', async () => {
  const proxy = (listen: string) => ({ type: 'proxy', listen, connect: 'tcp:127.0.0.1:80' });
  const devices = { web: proxy('tcp:0.0.0.0:18080'), local: proxy('tcp:127.0.0.1:18081') };
  const post = { set: 'compose.shop', merge: true, objects: [{ ...service('shop', {}), devices }] };
  expect((await plan(post)).new_ports).toEqual(['18080/tcp']);
  expect([await apply(post), (await plan(post)).new_ports]).toEqual(['', undefined]);
});
