import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { OpenFgaServer } from '../../../../../test/fixtures/openfga-server.js';
import { until } from '../../../../../test/fixtures/until.js';
import type { Caller } from '../../core/access/caller.js';
import { ClientRoutes } from '../../core/access/client-routes.js';
import { INCUS_MODEL } from '../../core/access/openfga/openfga-model.js';
import { routeOf, sendsOidcToOpenFga } from '@incus/api/server/route-settings.js';

const NOTHING = 'def authorize(details, object, entitlement):\n  return False\n';
const openFga = new OpenFgaServer();
let slice: DaemonSlice;
let address: string;
let fingerprint: string;

beforeAll(async () => {
  await openFga.start();
  slice = await DaemonSlice.start();
  address = await slice.listen();
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'web' });
  for (const [name, projects] of Object.entries({ full: [], limited: ['web'] })) {
    const certificate = (await slice.client(name)).certificate.certificate.replace(/-----[^-]+-----|\s/g, '');
    await slice.ok('POST', '/1.0/certificates', { name, type: 'client', certificate, restricted: projects.length > 0, projects });
  }
  ({ fingerprint } = (await slice.client('full')).certificate);
});
afterEach(() => slice.ok('PUT', '/1.0', { config: { 'core.https_address': address } }));
afterAll(async () => {
  await slice.dispose();
  await openFga.stop();
});

const set = (config: object): Promise<never> => slice.ok('PATCH', '/1.0', { config });
const renamed = (): Record<string, string> =>
  Object.fromEntries(Object.entries(openFga.config).map(([key, value]) => [`authorization.${key}`, value]));
const status = async (client: TlsClient, project: string): Promise<number> =>
  (await slice.askTls(client, 'GET', `/1.0/projects/${project}`)).status;
/** The answers about the projects `default` and `web`, for the full and for the limited certificate. */
async function answers(): Promise<string> {
  const clients = [await slice.client('full'), await slice.client('limited')];
  return (await Promise.all(clients.flatMap((client) => [status(client, 'default'), status(client, 'web')]))).join(' ');
}

test.each([
  [{}, '200 200 403 200'],
  [{ default: 'allow' }, '200 200 403 200'],
  [{ default: 'deny' }, '403 403 403 403'],
  [{ default: 'deny', tls: 'allow' }, '200 200 403 403'],
  [{ default: 'deny', 'tls-restricted': 'tls' }, '403 403 403 200'],
  [{ tls: 'scriptlet', 'tls-restricted': 'openfga' }, '403 403 403 403'],
])('with the routes %j and no authorizer, certificates get %s', async (routes, expected) => {
  await set(Object.fromEntries(Object.entries(routes).map(([kind, route]) => [`authorization.client.${kind}`, route])));
  expect(await answers()).toBe(expected);
});

test('the scriptlet applies to the classes that are not routed elsewhere', async () => {
  await set({ 'authorization.scriptlet': NOTHING, 'authorization.client.tls': 'allow' });
  expect(await answers()).toBe('200 200 403 403');
  await set({ 'authorization.client.tls': 'scriptlet', 'authorization.client.tls-restricted': 'tls' });
  expect(await answers()).toBe('403 403 403 200');
});

test('a route denies local users, but never root', async () => {
  await set({ 'authorization.client.unix': 'deny' });
  const routes = new ClientRoutes(slice.store, () => undefined);
  const admit = (username: string): unknown =>
    routes.admit({ requestor: { protocol: 'unix', username } } as Caller, {} as never, undefined);
  expect(admit('root')).toBeUndefined();
  expect(() => admit('a-local-user')).toThrow('Local users other than root have no access');
});

test('the browser login of a local user has the route of that user', async () => {
  await set({ 'authorization.client.unix': 'deny' });
  const caller = { requestor: { protocol: 'admin', username: 'a-local-user' } } as Caller;
  expect(() => new ClientRoutes(slice.store, () => undefined).admit(caller, {} as never, undefined)).toThrow('Local users other than root');
});

test('a new route ends the open connections of its class', async () => {
  const client = await slice.client('full');
  await status(client, 'web');
  expect(Object.keys(client.agent.freeSockets)).toHaveLength(1);
  await set({ 'authorization.client.tls': 'deny' });
  await until(() => Object.keys(client.agent.freeSockets).length === 0, 2_000, 'the connection to end');
  expect((await slice.askTls(client, 'GET', '/1.0')).error).toBe('Client certificates have no access: authorization.client.tls is "deny"');
});

test('OpenFGA decides for routed certificates, by their name or their fingerprint', async () => {
  openFga.tuples.push(
    { user: 'user:full', relation: 'viewer', object: 'project:web' },
    { user: `user:${fingerprint}`, relation: 'viewer', object: 'project:default' },
  );
  await set({ ...renamed(), 'authorization.client.default': 'openfga' });
  expect(await answers()).toBe('403 200 403 403');
  expect((await slice.askTls(await slice.client('full'), 'PATCH', `/1.0/certificates/${fingerprint}`, { name: 'boss' })).status).toBe(403);
  await set({ 'authorization.openfga.tls.identifier': 'fingerprint' });
  expect(await answers()).toBe('200 403 403 403');
});

test('the tags of an instance and of its profiles are in OpenFGA while it has them', async () => {
  const tags = (): string =>
    openFga.tuples
      .filter(({ user, object }) => `${user}${object}`.includes('security_tag:'))
      .map(({ user, relation, object }) => `${user} ${relation} ${object}`)
      .sort()
      .join();
  const tagged = (tag: string): string => `security_tag:${tag} tag instance:default/c1,server:incus server security_tag:${tag}`;
  await set(renamed());
  await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'security.tags': 'pci' } });
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } }));
  await until(() => tags() === tagged('pci'), 2_000, 'the tag of the profile');
  await slice.ok('PATCH', '/1.0/instances/c1', { config: { 'security.tags': 'own, own' } });
  await until(() => tags() === tagged('own'), 2_000, 'the tag of the instance');
  expect((await slice.ask('PATCH', '/1.0/instances/c1', { config: { 'security.tags': 'A:b' } })).error).toContain('Invalid tag "A:b"');
});

test("a tag changes neither the operator's model nor the operator's tuples", async () => {
  const types = INCUS_MODEL.type_definitions.filter(({ type }) => type !== 'security_tag');
  const count = openFga.models.push({ type_definitions: types as never });
  const foreign = { user: 'label:blue', relation: 'tag', object: 'document:plan' };
  openFga.tuples = [foreign];
  await slice.outcome(
    await slice.ask('POST', '/1.0/instances', { name: 'c2', source: { type: 'none' }, config: { 'security.tags': 'a' } }),
  );
  await set(renamed());
  await until(() => openFga.tuples.some(({ object }) => object === 'instance:default/c2'), 2_000, 'the instance');
  expect(openFga.models).toHaveLength(count);
  expect(openFga.tuples.filter(({ relation }) => relation === 'tag')).toEqual([foreign]);
  const warnings = async (): Promise<string> => JSON.stringify(await slice.ok('GET', '/1.0/warnings?recursion=1'));
  await until(async () => (await warnings()).includes('has no security tags'), 2_000, 'the warning');
});

test('OIDC users leave OpenFGA by their route only if it is configured with the new keys', () => {
  const sent = (keys: object, route: string): boolean =>
    sendsOidcToOpenFga(new ServerConfigValues({ ...keys, 'authorization.client.oidc': route }));
  const routes = ['', 'openfga', 'groups', 'allow', 'deny'];
  expect(routes.map((route) => sent(renamed(), route))).toEqual([true, true, false, false, false]);
  expect(routes.map((route) => sent(openFga.config, route))).toEqual([true, true, true, true, false]);
});

test('tokens follow the default route only when it denies', () => {
  const route = (value: string): unknown => routeOf(new ServerConfigValues({ 'authorization.client.default': value }), 'other').route;
  expect(['allow', 'openfga', 'deny'].map(route)).toEqual([undefined, undefined, 'deny']);
});
