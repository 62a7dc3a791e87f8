import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { isSecretServerKey, LOGGING_KEYS, SERVER_CONFIG_KEYS } from '@incus/api/server/server-config-keys.js';

const SECRET = 'aGlkZGVu';
const PEER = { 'bgp.peers.a.address': '192.0.2.1', 'bgp.peers.a.asn': '65001' };
/** Each object with its secret keys, for a value of the secret. */
const SECRETS: Readonly<Record<string, (secret: string) => Record<string, string>>> = {
  '/1.0': (secret) => ({
    'audit.webhook.url': `http://127.0.0.1:1/${secret}`,
    'logging.chat.target.address': `http://127.0.0.1:1/${secret}`,
    'oidc.client.secret': secret,
  }),
  '/1.0/network-zones/example.org': (secret) => ({ 'peers.ns.key': secret }),
  '/1.0/network-integrations/link': (secret) => ({ 'ovn.client_key': secret }),
  '/1.0/profiles/default': (secret) => ({ 'healthcheck.command': `ping -p${secret}`, 'environment.PW': secret }),
  '/1.0/networks/net0': (secret) => ({ ...PEER, 'bgp.peers.a.password': secret }),
};

let slice: DaemonSlice;
let viewer: RoleHolder;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.ok('POST', '/1.0/network-zones', { name: 'example.org' });
  await slice.ok('POST', '/1.0/network-integrations', { name: 'link', type: 'ovn' });
  await slice.ok('POST', '/1.0/networks', { name: 'net0', config: { 'ipv4.address': '10.9.5.1/24', 'ipv6.address': 'none' } });
  viewer = await RoleHolder.withRoles(slice, 'viewer', { role: 'user', type: 'server' });
});
afterAll(() => slice.dispose());

test.each(Object.entries(SECRETS))(
  '%s: a viewer gets no secret from the object, its list, its ETag or its events',
  async (path, secrets) => {
    await slice.ok('PATCH', path, { config: secrets('YmVmb3Jl') });
    const before = await viewer.ask('GET', path);
    await slice.ok('PATCH', path, { config: secrets(SECRET) });
    const after = await viewer.ask('GET', path);
    const list = await viewer.ask('GET', `${path.split('/').slice(0, 3).join('/')}?recursion=1`);
    expect([after.status, list.status]).toEqual([200, 200]);
    expect(JSON.stringify([after, list, slice.events])).not.toContain(SECRET);
    expect(after.headers.etag).toBe(before.headers.etag);
    expect(await slice.ok('GET', path)).toMatchObject({ config: secrets(SECRET) });
  },
);

test('a caller who may change an object keeps its configuration by writing back what it read', async () => {
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir', config: { 'user.note': 'kept' } });
  await slice.ok('PATCH', '/1.0/network-zones/example.org', { config: { 'peers.ns.key': SECRET } });
  const roles = [
    { role: 'operator', type: 'network_zone', name: 'example.org' },
    { role: 'manager', type: 'storage_pool', name: 'pool' },
  ];
  const editor = await RoleHolder.withRoles(slice, 'editor', ...roles);
  for (const path of ['/1.0/network-zones/example.org', '/1.0/storage-pools/pool']) {
    const before = await slice.ok('GET', path);
    const { metadata, headers } = await editor.ask('GET', path);
    expect(await editor.errorOf('PUT', path, metadata, { 'if-match': headers.etag ?? '' })).toBe('');
    expect(await slice.ok('GET', path)).toEqual(before);
  }
});

test('every server key that is named like a secret is marked as one', () => {
  const keys = [...Object.keys(SERVER_CONFIG_KEYS), ...Object.keys(LOGGING_KEYS).map((key) => `logging.NAME.${key}`)];
  expect(keys.filter((key) => /(password|secret|token|key|webhook\.url)$/.test(key) && !isSecretServerKey(key))).toEqual([]);
});

test('the secret keys of an instance and its snapshots reach its users, but no viewer', async () => {
  await slice.addPool('disks');
  const keys = ['healthcheck.command', 'environment.PW', 'cloud-init.user-data', 'systemd.credential.pw', 'user.user-data'];
  const config = { ...Object.fromEntries(keys.map((key) => [key, SECRET])), 'user.note': 'shown' };
  await slice.ok('POST', '/1.0/profiles', { name: 'with', config: { 'environment.OF_PROFILE': SECRET } });
  const post = { name: 'db', source: { type: 'none' }, config, profiles: ['default', 'with'] };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/db/snapshots', { name: 's' }))).toBe('');
  const looker = await RoleHolder.withRoles(slice, 'looker', { role: 'viewer', type: 'project', name: 'default' });
  for (const path of ['?recursion=1', '?recursion=2', '/db', '/db?recursion=1', '/db/snapshots?recursion=1', '/db/snapshots/s']) {
    const textFor = async (holder: RoleHolder): Promise<string> => JSON.stringify(await holder.ask('GET', `/1.0/instances${path}`));
    expect(await textFor(looker)).toContain('shown');
    expect(await textFor(looker)).not.toContain(SECRET);
    expect(await textFor(viewer)).toContain(SECRET);
  }
  expect((await looker.ask('GET', `/1.0/instances?filter=config.environment.PW+eq+${SECRET}`)).metadata).toEqual([]);
  const etag = async (): Promise<unknown> => (await looker.ask('GET', '/1.0/instances/db')).headers.etag;
  const before = await etag();
  await slice.ok('PATCH', '/1.0/instances/db', { config: { 'environment.PW': 'other' } });
  await slice.ok('PATCH', '/1.0/profiles/with', { config: { 'environment.OF_PROFILE': 'other' } });
  expect(await etag()).toBe(before);
});

test('the labels of a service and of its volume reach no viewer', async () => {
  const volume = '/1.0/storage-pools/disks/volumes/custom';
  const config = { 'user.apply.set': 'default/compose.shop /1.0/x', 'user.homepage.widget.key': SECRET, 'user.notes': 'shown' };
  const posts = {
    '/1.0/instances': { name: 'web', source: { type: 'none' }, config },
    '/1.0/instances/web/snapshots': { name: 's' },
    [volume]: { name: 'data', config },
    [`${volume}/data/snapshots`]: { name: 's' },
  };
  for (const [path, post] of Object.entries(posts)) {
    const answer = await slice.ask('POST', path, post);
    expect(answer.status === 202 ? await slice.outcome(answer) : answer.error).toBe('');
  }
  const looker = await RoleHolder.withRoles(slice, 'reader', { role: 'viewer', type: 'project', name: 'default' });
  const ofObject = (url: string): string[] => [`${url}?recursion=1`, `${url}/snapshots?recursion=1`, `${url}/snapshots/s`];
  const lists = ['/1.0/instances?recursion=2', `${volume}?recursion=2`];
  for (const path of [...lists, ...ofObject('/1.0/instances/web'), ...ofObject(`${volume}/data`)]) {
    const text = JSON.stringify(await looker.ask('GET', path));
    expect([path, text.includes('shown'), text.includes(SECRET)]).toEqual([path, true, false]);
    expect(JSON.stringify(await slice.ok('GET', path))).toContain(SECRET);
  }
});
