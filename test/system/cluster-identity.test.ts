import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuditRecord } from '@incus/api/access/audit.js';
import { WebSocket } from 'ws';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { LoginBrowser } from '../fixtures/login-browser.js';
import { SoftwareAuthenticator } from '../fixtures/software-authenticator.js';
import { until } from '../fixtures/until.js';

/** A program with a token and a role, in a cluster: what it may do does not depend on whom it asks, or where things are. */

let cluster: FakeCluster;
let urls: string[];
let token: string;
beforeAll(async () => {
  cluster = await FakeCluster.start('identity', 2);
  urls = (JSON.parse(cluster.ok(1, 'cluster', 'list', '--format', 'json')) as { readonly url: string }[]).map(({ url }) => url);
  cluster.ok(1, 'storage', 'create', 'pool', 'dir', '--target', 'm1');
  cluster.ok(1, 'storage', 'create', 'pool', 'dir', '--target', 'm2');
  cluster.ok(1, 'storage', 'create', 'pool', 'dir');
  for (const project of ['web', 'db']) {
    cluster.ok(1, 'project', 'create', project, '-c', 'features.profiles=false', '-c', 'features.images=false');
    for (const member of ['m1', 'm2'])
      cluster.ok(1, 'create', `on-${member}`, '--empty', '-s', 'pool', '--project', project, '--target', member);
  }
  own(1, 'auth', 'group', 'create', 'deployers');
  own(1, 'auth', 'role', 'add', 'deployers', 'operator', 'project/web', '--allow-root');
  token = own(1, 'auth', 'token', 'create', 'ci', '--groups', 'deployers', '--quiet').trim();
}, 120_000);
afterAll(() => cluster.dispose(), 60_000);

/** The stock client has no such commands. */
const own = (member: number, ...args: readonly string[]): string => cluster.member(member).ok(args, { client: 'ours' });

async function ask(
  member: number,
  method: string,
  path: string,
  body?: object,
): Promise<{ readonly status: number; readonly error: string }> {
  const sent = request(`${urls[member - 1] ?? ''}${path}`, {
    ...{ method, rejectUnauthorized: false, agent: false as const },
    headers: { authorization: `Bearer ${token}` },
  });
  sent.end(body === undefined ? undefined : JSON.stringify(body));
  const [response] = (await once(sent, 'response')) as [import('node:http').IncomingMessage];
  const { error } = JSON.parse(await text(response)) as { readonly error: string };
  return { status: response.statusCode ?? 0, error };
}

test('every member decides alike, also about what another one has', async () => {
  for (const member of [1, 2])
    for (const place of ['m1', 'm2']) {
      expect((await ask(member, 'GET', `/1.0/instances/on-${place}?project=web`)).status).toBe(200);
      expect((await ask(member, 'GET', `/1.0/instances/on-${place}?project=db`)).status).toBe(403);
      // Only the member that makes the copy reads where it is from.
      const copy = { name: 'stolen', source: { type: 'copy', source: 'on-m1', project: 'db' } };
      const refused = await ask(member, 'POST', `/1.0/instances?project=web&target=${place}`, copy);
      expect(refused).toEqual({ status: 403, error: 'This needs the role "user" on instance "on-m1" in project "db"' });
    }
}, 30_000);

test('a change has one record, whoever passed it on, and all members have the same records', async () => {
  expect((await ask(1, 'PATCH', '/1.0/instances/on-m2?project=web', { description: 'changed' })).status).toBe(200);
  const records = (member: number): AuditRecord[] =>
    JSON.parse(own(member, 'audit', 'list', '--user', 'ci', '-f', 'json')) as AuditRecord[];
  const patches = (): AuditRecord[] => records(1).filter(({ entry }) => entry.method === 'PATCH');
  await until(() => patches().length > 0, 10_000, 'the record of the change');
  expect(patches()).toMatchObject([{ entry: { member: 'm2', protocol: 'token', address: '127.0.0.1', project: 'web', status: 200 } }]);
  const last = own(1, 'audit', 'verify', '--quiet').trim();
  expect(own(2, 'audit', 'verify', '--known', last)).toContain('records are intact');
}, 30_000);

test('a role on one instance gets the end of its operation on another member, by event', async () => {
  own(1, 'auth', 'role', 'add', 'deployers', 'operator', 'instance/on-m2', '--project', 'db', '--allow-root');
  const headers = { authorization: `Bearer ${token}` };
  const socket = new WebSocket(`${urls[0]?.replace('https', 'wss') ?? ''}/1.0/events?project=db`, { headers, rejectUnauthorized: false });
  const heard: string[] = [];
  socket.on('message', (data: Buffer) => heard.push(data.toString()));
  await once(socket, 'open');
  await until(async () => (await ask(2, 'GET', '/1.0/instances/on-m2?project=db')).status === 200, 10_000, 'the role on the other member');
  expect((await ask(1, 'POST', '/1.0/instances/on-m2/snapshots?project=db', { name: 'own' })).status).toBe(202);
  await until(() => heard.some((event) => event.includes('"status":"Success"')), 10_000, 'the end of the operation');
  socket.close();
  own(1, 'auth', 'role', 'remove', 'deployers', 'operator', 'instance/on-m2', '--project', 'db');
}, 30_000);

test('the member that serves a forwarded request applies the authorization scriptlet too', async () => {
  const rule = 'def authorize(details, object, entitlement):\n  return details.Username != "ci" or entitlement != "can_access_files"';
  own(2, 'config', 'set', `authorization.scriptlet=${rule}`);
  await until(() => own(1, 'config', 'get', 'authorization.scriptlet').includes('authorize'), 10_000, 'the scriptlet on both members');
  // Only the member that has the instance reads the body.
  expect((await ask(1, 'POST', '/1.0/instances/on-m2?project=web', { migration: true })).error).toContain('"can_access_files"');
  own(2, 'config', 'unset', 'authorization.scriptlet');
}, 30_000);

test('in a restricted project a tenant chooses a member only if allowed, and copies and moves between members work', async () => {
  own(1, 'project', 'create', 'team', '-c', 'restricted=true');
  own(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool', '--project', 'team');
  own(1, 'auth', 'role', 'add', 'deployers', 'operator', 'project/team', '--allow-root');
  const create = (): Promise<{ readonly error: string }> =>
    ask(1, 'POST', '/1.0/instances?project=team&target=m2', { name: 'c', source: { type: 'none' } });
  const location = (): string => own(1, 'list', '--project', 'team', '-f', 'csv', '-c', 'L').trim();
  expect((await create()).error).toContain("doesn't allow cluster member targeting");
  own(1, 'project', 'set', 'team', 'restricted.cluster.target=allow', 'restricted.storage-pools.access=pool');
  expect((await create()).error).toBe('');
  await until(() => location() === 'm2', 10_000, 'the instance on m2');
  expect((await ask(1, 'POST', '/1.0/instances/c?project=team&target=m1', { migration: true })).status).toBe(202);
  await until(() => location() === 'm1', 10_000, 'the instance on m1');
  own(1, 'copy', 'c', 'd', '--target', 'm2', '--project', 'team');
  own(1, 'storage', 'volume', 'create', 'pool', 'v', '--target', 'm1', '--project', 'team');
  own(1, 'storage', 'volume', 'copy', 'pool/v', 'pool/w', '--target', 'm1', '--destination-target', 'm2', '--project', 'team');
  expect(own(1, 'storage', 'volume', 'list', 'pool', '--project', 'team', '-f', 'csv', '-c', 'nL')).toMatch(/d,m2[^]*w,m2/);
}, 60_000);

const browserAt = (member: number): LoginBrowser => new LoginBrowser(new URL(urls[member - 1] ?? '').host, 'incus.example.org');

function linkToken(...args: readonly string[]): string {
  const link = new URL(own(1, 'auth', 'login-link', ...args).trim());
  expect(link.origin + link.pathname).toBe(`${urls[0]}/ui/login`);
  return link.hash.slice(1);
}

test('a link works once in the cluster, and its login keeps its limits on every member until it is revoked', async () => {
  const link = { token: linkToken('user/bob', '--role', 'viewer', '--on', 'project/web') };
  const racers = [1, 2, 1, 2].map(browserAt);
  await Promise.all(racers.map((racer) => racer.logIn(link)));
  const winners = racers.filter(({ proof }) => proof !== '');
  expect(winners).toHaveLength(1);
  const browsers = [1, 2].map((member) => Object.assign(browserAt(member), { proof: winners[0]?.proof, cookie: winners[0]?.cookie }));
  for (const browser of browsers)
    for (const member of ['m1', 'm2']) {
      expect((await browser.ask('GET', `/1.0/instances/on-${member}?project=web&x-login=${browser.proof}`)).status).toBe(200);
      expect((await browser.ask('PATCH', `/1.0/instances/on-${member}?project=web`, {})).status).toBe(403);
      const self = await browser.ok('GET', `/1.0/x-auth/self?target=${member}`);
      expect(self).toMatchObject({ id: 'user/bob', roles: [{ role: 'viewer', name: 'web' }] });
    }
  const streams = await Promise.all(browsers.map((browser) => browser.listen('web')));
  const [id = '', identity] = own(2, 'auth', 'login', 'list', '-f', 'csv', '-c', 'in').trim().split(',');
  expect(identity).toBe('user/bob');
  own(2, 'auth', 'login', 'revoke', id);
  await Promise.all(streams.map(({ closed }) => closed));
  expect(await Promise.all(browsers.map((browser) => browser.status()))).toEqual([401, 401]);
  expect(() => linkToken('user/deployers', '--role', 'viewer')).toThrow('is not for user/deployers alone');
}, 30_000);

test('a passkey challenge of one member works once, on any member', async () => {
  const [first, second, key, origin] = [browserAt(1), browserAt(2), new SoftwareAuthenticator(0), 'https://incus.example.org'];
  const challengeOf = async (path: string): Promise<string> => (await first.ok<{ challenge: string }>('POST', path)).challenge;
  await first.logIn({ token: linkToken() });
  const response = key.create({ challenge: await challengeOf('/1.0/x-auth/passkeys/options'), origin });
  await first.ok('POST', '/1.0/x-auth/passkeys', { name: 'laptop', response });
  const passkey = key.get({ challenge: await challengeOf('/1.0/x-auth/login/options'), origin });
  expect([(await second.logIn({ passkey })).status, (await first.logIn({ passkey })).status]).toEqual([200, 401]);
  await second.ok('PATCH', '/1.0/instances/on-m1?project=db', { description: 'by passkey' });
  own(2, 'auth', 'passkey', 'delete', own(1, 'auth', 'passkey', 'list', '-f', 'csv', '-c', 'i').trim());
  expect(await second.status()).toBe(401);
}, 30_000);

test('the client refuses --project where it would not narrow a right', () => {
  for (const args of [
    ['auth', 'role', 'add', 'deployers', 'admin', 'server'],
    ['auth', 'token', 'create', 'other', '--groups', 'deployers'],
    ['auth', 'login-link'],
    ['config', 'trust', 'add', 'other'],
  ])
    expect(() => own(1, ...args, '--project', 'web')).toThrow('--project does not limit these rights');
});

test('a role that is taken away at one member ends connections to the others within a second', async () => {
  const sockets = urls.map(
    (url) =>
      new WebSocket(`${url.replace('https', 'wss')}/1.0/events?project=web`, {
        headers: { authorization: `Bearer ${token}` },
        rejectUnauthorized: false,
      }),
  );
  await Promise.all(sockets.map((socket) => once(socket, 'open')));
  const ended = sockets.map((socket) => once(socket, 'close').then(() => performance.now()));
  // The command takes its time to start and to answer: the change itself is before its end.
  own(1, 'auth', 'role', 'remove', 'deployers', 'operator', 'project/web');
  const changed = performance.now();
  for (const at of await Promise.all(ended)) expect(at - changed).toBeLessThan(1000);
  expect((await ask(2, 'GET', '/1.0/instances/on-m1?project=web')).status).toBe(403);
}, 30_000);
