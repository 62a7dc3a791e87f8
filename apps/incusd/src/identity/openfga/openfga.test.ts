import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { ServiceClient } from '@incus/client/web/service-client.js';
import { listFormerNames } from '@incus/db/repositories/access/former-names.repository.js';
import { completeJoin, insertJoiningNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { type Answer, DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { type OidcServer, startOidcProvider } from '../../../../../test/fixtures/oidc-provider.js';
import { OpenFgaServer, type Tuple } from '../../../../../test/fixtures/openfga-server.js';
import { RobotBrowser } from '../../../../../test/fixtures/robot-browser.js';
import { until } from '../../../../../test/fixtures/until.js';
import { ownVersion } from '../../cluster/members/own-version.js';
import { FORWARDED } from '../../core/access/forwarded.js';
import { OpenFgaAuthorizer } from '../../core/access/openfga/openfga-authorizer.js';
import { OpenFgaClient } from '../../core/access/openfga/openfga-client.js';

/** People whose rights are in OpenFGA, over real connections. */

const PEOPLE = ['alice', 'bob', 'carol'] as const;
const openFga = new OpenFgaServer();
const { now } = Date;
/** Set before the daemon takes it. */
const clock = jest.spyOn(Date, 'now');
let slice: DaemonSlice;
let provider: OidcServer;
const cookies = new Map<string, string>();

beforeAll(async () => {
  await openFga.start();
  slice = await DaemonSlice.start();
  const origin = `https://${await slice.listen()}`;
  provider = await startOidcProvider({ redirectUris: [`${origin}/oidc/callback`] });
  await slice.ok('PATCH', '/1.0', { config: { 'oidc.issuer': provider.issuer, 'oidc.client.id': 'incus', 'oidc.scopes': 'openid,email' } });
  await slice.addPool();
  for (const project of ['web', 'db']) {
    await slice.ok('POST', '/1.0/projects', { name: project, config: { 'features.profiles': 'false' } });
    for (const name of ['one', 'two'])
      expect(await slice.outcome(await slice.ask('POST', `/1.0/instances?project=${project}`, { name, source: { type: 'none' } }))).toBe(
        '',
      );
    await slice.ok('POST', `/1.0/storage-pools/pool/volumes/custom?project=${project}`, { name: 'data' });
  }
  for (const user of PEOPLE) {
    const browser = new RobotBrowser(user);
    await browser.visit(`${origin}/oidc/login`, (url) => url === `${origin}/ui/`);
    cookies.set(user, browser.header(origin));
  }
});
afterAll(async () => {
  await provider.stop();
  await slice.dispose();
  await openFga.stop();
});

type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
const as = async (user: string, method: Method, path: string, body?: unknown): Promise<Answer> =>
  slice.askTls(await slice.client(user), method, path, body, { cookie: cookies.get(user) ?? '' });

/** How often OpenFGA was asked about rights. The daemon reads and writes tuples at any time. */
const questions = (): number => openFga.asked.filter((path) => path === 'streamed-list-objects').length;

const READS = [
  '/1.0/projects',
  '/1.0/projects/web',
  '/1.0/instances?all-projects=true',
  '/1.0/instances?project=db',
  '/1.0/instances/one?project=web',
  '/1.0/instances/one?project=db',
  '/1.0/instances/two?project=db',
  '/1.0/storage-pools/pool/volumes/custom/data?project=db',
  '/1.0/storage-pools/pool/volumes?all-projects=true',
  '/1.0/profiles',
  '/1.0/warnings',
];
/** Bodies that cannot be: who may do it learns that. */
const CHANGES = [
  ['PUT', '/1.0/instances/one?project=web'],
  ['PUT', '/1.0/instances/one?project=db'],
  ['POST', '/1.0/instances/one/exec?project=db'],
  ['POST', '/1.0/instances?project=web'],
  ['PUT', '/1.0/projects/web'],
  ['POST', '/1.0/projects'],
] as const;

async function tour(): Promise<Readonly<Record<string, unknown>>> {
  const seen: Record<string, unknown> = {};
  for (const user of PEOPLE) {
    for (const path of READS) {
      const { status, metadata } = await as(user, 'GET', path);
      seen[`${user} GET ${path}`] = status === 200 && Array.isArray(metadata) ? metadata : status;
    }
    for (const [method, path] of CHANGES) seen[`${user} ${method} ${path}`] = (await as(user, method, path, [])).status === 403;
  }
  return seen;
}

const RIGHTS: readonly Tuple[] = [
  { user: 'user:alice@example.org', relation: 'member', object: 'group:web' },
  { user: 'group:web#member', relation: 'operator', object: 'project:web' },
  { user: 'user:bob@example.org', relation: 'member', object: 'group:one' },
  { user: 'group:one#member', relation: 'user', object: 'instance:db/one' },
  { user: 'user:carol@example.org', relation: 'viewer', object: 'server:incus' },
];

test('three people may do the same with built-in roles and with OpenFGA', async () => {
  const group = (name: string, member: string, role: object): Promise<never> =>
    slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name, members: [`oidc/${member}@example.org`], roles: [role] });
  await group('web', 'alice', { role: 'operator', type: 'project', name: 'web' });
  await group('one', 'bob', { role: 'user', type: 'instance', project: 'db', name: 'one' });
  await group('all', 'carol', { role: 'viewer', type: 'server' });
  const builtIn = await tour();
  expect(builtIn).toMatchObject({
    'alice GET /1.0/projects': ['/1.0/projects/web'],
    'alice GET /1.0/instances/one?project=db': 403,
    'alice PUT /1.0/instances/one?project=web': false,
    'bob GET /1.0/instances?all-projects=true': ['/1.0/instances/one?project=db'],
    'bob POST /1.0/instances/one/exec?project=db': false,
    'carol GET /1.0/warnings': [],
    'carol PUT /1.0/instances/one?project=web': true,
  });
  for (const name of ['web', 'one', 'all']) await slice.ok('DELETE', `/1.0/x-auth/groups/${name}`);
  openFga.tuples = [...RIGHTS];
  await slice.ok('PATCH', '/1.0', { config: openFga.config });
  // On a busy machine answers would grow too old between two requests.
  clock.mockReturnValue(now());
  expect(await tour()).toEqual(builtIn);
  expect(openFga.models).toHaveLength(1);
  expect((await as('alice', 'GET', '/1.0/projects/db')).error).toBe('OpenFGA does not grant "can_view" on "project:db"');
  expect((await as('alice', 'GET', '/1.0/x-auth/self')).metadata).toMatchObject({
    roles: [{ role: 'operator', type: 'project', name: 'web' }],
  });
  // Requests right after each other are judged by the same answers.
  const before = questions();
  for (let count = 0; count < 10; count++) await as('alice', 'GET', '/1.0/projects/web');
  expect(questions()).toBe(before);
  clock.mockImplementation(now);
});

test('nobody is let in while OpenFGA is down or refuses its token, and others do not notice', async () => {
  await openFga.stop();
  // What was known before belongs to the old configuration.
  await slice.ok('PATCH', '/1.0', { config: { 'openfga.store.id': 'other' } });
  const down = await as('carol', 'GET', '/1.0/instances');
  expect([down.status, down.error]).toEqual([503, expect.stringMatching(/^The OpenFGA server ".*" cannot be reached: .*ECONNREFUSED/)]);
  expect((await slice.ask('GET', '/1.0/instances')).status).toBe(200);
  await openFga.start();
  await slice.ok('PATCH', '/1.0', { config: { ...openFga.config, 'openfga.api.token': 'wrong' } });
  expect((await as('carol', 'GET', '/1.0/instances')).error).toMatch(/^The OpenFGA server ".*" answered 401: .*unauthenticated/);
  await slice.ok('PATCH', '/1.0', { config: openFga.config });
  expect((await as('carol', 'GET', '/1.0/instances')).status).toBe(200);
});

test('authorization.client.oidc=deny comes before OpenFGA', async () => {
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.client.oidc': 'deny' } });
  expect((await as('carol', 'GET', '/1.0/instances')).status).toBe(403);
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.client.oidc': '' } });
  expect((await as('carol', 'GET', '/1.0/instances')).status).toBe(200);
});

test('OpenFGA knows which objects there are, also after it was away, and keeps the rights that it had', async () => {
  const objects = (): string[] =>
    openFga.tuples.filter(({ relation }) => relation === 'project').map(({ user, object }) => `${user} ${object}`);
  await until(() => objects().includes('project:db instance:db/two'), 2000, 'the objects');
  expect(objects()).toContain('project:db storage_volume:db/pool/custom/data');
  expect(openFga.tuples).toEqual(expect.arrayContaining([...RIGHTS, { user: 'server:incus', relation: 'server', object: 'project:web' }]));
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/two?project=db', { name: 'renamed' }))).toBe('');
  await until(() => objects().includes('project:db instance:db/renamed'), 2000, 'the new name');
  expect(objects()).not.toContain('project:db instance:db/two');
  openFga.isOverloaded = true;
  const before = openFga.asked.length;
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/renamed?project=db'))).toBe('');
  await slice.ok('POST', '/1.0/profiles?project=default', { name: 'later' });
  await until(() => openFga.asked.length > before, 2000, 'a failure');
  openFga.isOverloaded = false;
  await until(() => objects().includes('project:default profile:default/later'), 25_000, 'what was missed');
  expect(objects()).not.toContain('project:db instance:db/renamed');
  expect(openFga.tuples).toEqual(expect.arrayContaining([...RIGHTS]));
  expect((await as('alice', 'GET', '/1.0/instances?all-projects=true')).metadata).toHaveLength(2);
}, 60_000);

const done = async (method: Method, path: string, body?: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask(method, path, body))).toBe('');
const grantsOfBob = (): string[] => openFga.tuples.filter(({ user }) => user === 'user:bob@example.org').map(({ object }) => object);
const seenByBob = async (path: string): Promise<number> => (await as('bob', 'GET', path)).status;

test('grants follow a rename, and do not pass to the next object of a name, also before OpenFGA is told', async () => {
  const create = (name: string): Promise<void> => done('POST', '/1.0/instances?project=web', { name, source: { type: 'none' } });
  for (const name of ['moves', 'goes']) await create(name);
  for (const name of ['old', 'reused']) await slice.ok('POST', '/1.0/projects', { name });
  for (const object of ['instance:web/moves', 'instance:web/goes', 'instance:web/planned', 'project:old', 'project:reused'])
    openFga.tuples.push({ user: 'user:bob@example.org', relation: 'viewer', object });
  openFga.tuples.push({ user: 'user:bob@example.org', relation: 'can_view', object: 'profile:old/default' });
  // Bob's rights are read again after the first of these changes.
  openFga.refusesWrites = true;
  await done('POST', '/1.0/instances/moves?project=web', { name: 'between' });
  expect([await seenByBob('/1.0/instances/goes?project=web'), await seenByBob('/1.0/projects/reused')]).toEqual([200, 200]);
  await done('POST', '/1.0/instances/between?project=web', { name: 'moved' });
  await done('DELETE', '/1.0/instances/goes?project=web');
  await done('POST', '/1.0/projects/old', { name: 'new' });
  await slice.ok('DELETE', '/1.0/projects/reused');
  for (const name of ['moves', 'goes']) await create(name);
  await slice.ok('POST', '/1.0/projects', { name: 'reused' });
  const reused = ['/1.0/instances/moves?project=web', '/1.0/instances/goes?project=web', '/1.0/projects/reused'];
  // The loss of a right closes Bob's connections, also that of this request.
  await seenByBob('/1.0').catch(String);
  for (const path of reused) expect(await seenByBob(path)).toBe(403);
  openFga.refusesWrites = false;
  await slice.ok('POST', '/1.0/profiles', { name: 'wakes' });
  await until(() => slice.store.readNow(listFormerNames).length === 0, 25_000, 'the grants');
  expect(grantsOfBob().sort()).toEqual(['group:one', 'instance:web/moved', 'instance:web/planned', 'profile:new/default', 'project:new']);
  expect(await seenByBob('/1.0/instances/moved?project=web')).toBe(200);
  for (const path of reused) expect(await seenByBob(path)).toBe(403);
}, 60_000);

test('members of the cluster are believed when they ask for somebody, and nobody else', async () => {
  const [member, stranger] = [await slice.client('member'), await slice.client('stranger')];
  const { fingerprint, certificate } = member.certificate;
  await slice.becomeMember();
  await slice.store.transaction(async (tx) => {
    const identity = { member: 'two', raftAddress: '127.0.0.1:3', fingerprint, certificate };
    completeJoin(tx, insertJoiningNode(tx, { name: 'two', address: '127.0.0.1:4', ...ownVersion(), identity }));
  });
  const projects = (client: TlsClient): Promise<Answer> =>
    slice.askTls(client, 'GET', '/1.0/projects', undefined, { [FORWARDED.person]: '["alice@example.org"]', [FORWARDED.groups]: '[]' });
  const before = questions();
  expect((await projects(stranger)).status).toBe(403);
  expect(questions()).toBe(before);
  expect((await projects(member)).metadata).toEqual(['/1.0/projects/web']);
});

test.each(['*', 'a:b', 'a b', 'group#member'])('a name that means something else to OpenFGA gets nobody in: %s', async (name) => {
  const client = new OpenFgaClient(
    { url: openFga.config['openfga.api.url'] ?? '', token: 'secret', store: openFga.store },
    new ServiceClient(),
  );
  await expect(OpenFgaAuthorizer.of(client, name)).rejects.toThrow(`OpenFGA cannot have a user named "${name}"`);
});

test('two clients that find the model missing write it once', async () => {
  const empty = new OpenFgaServer();
  await empty.start();
  const settings = { url: empty.config['openfga.api.url'] ?? '', token: 'secret', store: empty.store };
  const read = (): Promise<unknown> => new OpenFgaClient(settings, new ServiceClient()).tuples();
  try {
    await Promise.all([read(), read()]);
  } finally {
    await empty.stop();
  }
  expect(empty.models).toHaveLength(1);
});
