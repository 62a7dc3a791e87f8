import { once } from 'node:events';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { AuthGroup, AuthRole } from '@incus/api/access/auth-group.js';
import { WebSocket } from 'ws';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type OidcServer, startOidcProvider } from '../../../../../test/fixtures/oidc-provider.js';
import { RobotBrowser } from '../../../../../test/fixtures/robot-browser.js';

/** People who log in with OpenID Connect, and what their groups let them do. */

const GROUPS = '/1.0/x-auth/groups';
let slice: DaemonSlice;
let provider: OidcServer;
/** Cookies by user: everybody logs in once. */
const cookies = new Map<string, string>();

beforeAll(async () => {
  slice = await DaemonSlice.start();
  const origin = `https://${await slice.listen()}`;
  provider = await startOidcProvider({ redirectUris: [`${origin}/oidc/callback`], groups: { carol: ['engineering'] } });
  await slice.ok('PATCH', '/1.0', { config: { 'oidc.issuer': provider.issuer, 'oidc.client.id': 'incus', 'oidc.scopes': 'openid,email' } });
  await slice.addPool();
  for (const name of ['web', 'db']) {
    await slice.ok('POST', '/1.0/projects', { name, config: { 'features.profiles': 'false' } });
    for (const instance of ['one', 'two'])
      expect(
        await slice.outcome(await slice.ask('POST', `/1.0/instances?project=${name}`, { name: instance, source: { type: 'none' } })),
      ).toBe('');
  }
  for (const user of ['alice', 'bob', 'carol']) {
    const browser = new RobotBrowser(user);
    await browser.visit(`${origin}/oidc/login`, (url) => url === `${origin}/ui/`);
    cookies.set(user, browser.header(origin));
  }
});
afterAll(async () => {
  await provider.stop();
  await slice.dispose();
});
beforeEach(async () => {
  for (const { name } of await slice.ok<AuthGroup[]>('GET', `${GROUPS}?recursion=1`)) await slice.ok('DELETE', `${GROUPS}/${name}`);
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.client.oidc': '' } });
});

const as = async (user: string, method: 'GET' | 'POST' | 'PUT' | 'DELETE', path: string, body?: unknown): Promise<Answer> =>
  slice.askTls(await slice.client(user), method, path, body, { cookie: cookies.get(user) ?? '' });
const names = async (user: string, path: string): Promise<string[]> =>
  ((await as(user, 'GET', path)).metadata as readonly { readonly name: string }[]).map(({ name }) => name);
const group = (name: string, members: readonly string[], ...roles: readonly Partial<AuthRole>[]): Promise<never> =>
  slice.ok('POST', `${GROUPS}?x-allow-root=true`, { name, members, roles });

test.each([
  [{}, 403],
  [{ 'authorization.client.default': 'allow' }, 403],
  [{ 'authorization.client.oidc': 'allow' }, 200],
])('with %j and no group, an account of the issuer gets the status %d', async (config, status) => {
  await slice.ok('PATCH', '/1.0', { config });
  const answer = await as('alice', 'GET', GROUPS);
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.client.default': '', 'authorization.client.oidc': '' } });
  expect(answer.status).toBe(status);
});

test('an account of the issuer has the roles of its groups, and nothing without one', async () => {
  await group('ops', ['oidc/bob@example.org'], { role: 'admin', type: 'server' });
  expect((await as('alice', 'GET', '/1.0/projects/web')).error).toBe('This needs the role "viewer" on project "web"');
  expect(await names('alice', '/1.0/projects?recursion=1')).toEqual([]);
  expect((await as('bob', 'GET', '/1.0/projects/web')).status).toBe(200);
  // Also when it is gone again.
  await slice.ok('DELETE', `${GROUPS}/ops`);
  expect((await as('alice', 'GET', '/1.0/projects/web')).status).toBe(403);
});

test('lists show what single requests show: by project, by object, and by the groups of the issuer', async () => {
  await group('web', ['oidc/alice@example.org'], { role: 'operator', type: 'project', name: 'web' });
  await group('one', ['oidc/bob@example.org'], { role: 'user', type: 'instance', project: 'db', name: 'one' });
  await group('engineers', ['claim/engineering'], { role: 'viewer', type: 'server' });
  const everywhere = '/1.0/instances?all-projects=true&recursion=1';
  expect(await names('alice', everywhere)).toEqual(['one', 'two']);
  expect(await names('alice', '/1.0/projects?recursion=1')).toEqual(['web']);
  expect(await names('bob', everywhere)).toEqual(['one']);
  expect(await names('bob', '/1.0/instances?project=db&recursion=2')).toEqual(['one']);
  expect(await names('carol', everywhere)).toHaveLength(4);
  for (const [user, project, name, read, change] of [
    ['alice', 'web', 'two', 200, 400],
    ['alice', 'db', 'one', 403, 403],
    ['bob', 'db', 'one', 200, 403],
    ['bob', 'db', 'two', 403, 403],
    ['carol', 'db', 'two', 200, 403],
  ] as const) {
    const path = `/1.0/instances/${name}?project=${project}`;
    expect([user, path, (await as(user, 'GET', path)).status, (await as(user, 'PUT', path, [])).status]).toEqual([
      user,
      path,
      read,
      change,
    ]);
  }
  const users = async (path: string): Promise<string[]> =>
    (await slice.ok<{ readonly identifier: string; readonly role: string }[]>('GET', path)).map(
      ({ identifier, role }) => `${identifier} ${role}`,
    );
  expect(await users('/1.0/instances/one/access?project=db')).toEqual(['engineering viewer', 'bob@example.org user']);
  expect(await users('/1.0/projects/web/access')).toEqual(['engineering viewer', 'alice@example.org operator']);
  expect((await as('bob', 'GET', '/1.0/x-auth/self')).metadata).toEqual({
    ...{ id: 'oidc/bob@example.org', groups: ['one'], projects: [] },
    roles: [{ role: 'user', type: 'instance', project: 'db', name: 'one' }],
    claims: expect.objectContaining({ sub: 'bob' }),
    issuer_groups: [],
  });
  // The role follows the object.
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/one?project=db', { name: 'renamed' }))).toBe('');
  expect(await names('bob', everywhere)).toEqual(['renamed']);
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/renamed?project=db', { name: 'one' }))).toBe('');
});

test('a role that is taken away ends what was opened with it, and nothing else', async () => {
  await group('web', ['oidc/alice@example.org', 'oidc/bob@example.org'], { role: 'user', type: 'project', name: 'web' });
  await group('all', ['oidc/bob@example.org'], { role: 'viewer', type: 'server' }, { role: 'user', type: 'project', name: 'web' });
  const open = async (user: string): Promise<WebSocket> => {
    const socket = new WebSocket(`${slice.websocketUrl}/1.0/events?project=web`, {
      headers: { cookie: cookies.get(user) ?? '' },
      rejectUnauthorized: false,
    });
    await once(socket, 'open');
    return socket;
  };
  const [alice, bob] = [await open('alice'), await open('bob')];
  const ended = once(alice, 'close');
  await slice.ok('PATCH', `${GROUPS}/web`, { description: 'nothing that matters' });
  expect(alice.readyState).toBe(WebSocket.OPEN);
  await slice.ok('PATCH', `${GROUPS}/web`, { members: [] });
  await ended;
  expect(bob.readyState).toBe(WebSocket.OPEN);
  const end = once(bob, 'close');
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.client.oidc': 'deny' } });
  await end;
  expect((await as('bob', 'GET', '/1.0/instances')).error).toContain('authorization.client.oidc is "deny"');
});

test('what cannot be is refused, and nothing is half done', async () => {
  const full = (await slice.client('full')).certificate;
  await slice.ok('POST', '/1.0/certificates', {
    type: 'client',
    name: 'full',
    certificate: full.certificate.replaceAll(/-----[^-]+-----|\s/g, ''),
  });
  const post = (content: object): Promise<Answer> => slice.ask('POST', GROUPS, { name: 'g', ...content });
  expect((await post({ name: 'a b' })).error).toContain('Invalid group name "a b"');
  expect((await post({ members: ['alice'] })).error).toContain('Invalid member "alice": write oidc/NAME');
  expect((await post({ members: [`tls/${full.fingerprint}`] })).error).toContain('"full" has full access. Restrict it first');
  expect((await post({ members: ['token/none'] })).error).toBe('Token "none" not found');
  expect((await post({ roles: [{ role: 'root', type: 'server' }] })).error).toContain('Invalid role "root". Use one of viewer, user,');
  expect((await post({ roles: [{ role: 'user', type: 'planet' }] })).error).toContain('Roles cannot be given on "planet"');
  expect((await post({ roles: [{ role: 'user', type: 'instance', project: 'web', name: 'x' }] })).error).toBe(
    'There is no instance "x" in project "web"',
  );
  expect(await slice.ok('GET', GROUPS)).toEqual([]);
});

test.each([
  [{ role: 'operator', type: 'project', name: 'web' }, /is not restricted/],
  [{ role: 'operator', type: 'instance', project: 'web', name: 'one' }, /is not restricted/],
  [{ role: 'manager', type: 'project', name: 'closed' }, /can lift/],
  [{ role: 'operator', type: 'server' }, /as good as root/],
  [{ role: 'operator', type: 'project', name: 'closed' }, /^$/],
  [{ role: 'user', type: 'project', name: 'web' }, /^$/],
])('a role that is as good as root is granted only on request: %j', async (role, refusal) => {
  await slice.ask('POST', '/1.0/projects', { name: 'closed', config: { restricted: 'true' } });
  await slice.ok('POST', GROUPS, { name: 'team' });
  expect((await slice.ask('POST', GROUPS, { name: 'new', roles: [role] })).error).toMatch(refusal);
  for (const method of ['PUT', 'PATCH'] as const)
    expect((await slice.ask(method, `${GROUPS}/team`, { roles: [role] })).error).toMatch(refusal);
  await slice.ok('PUT', `${GROUPS}/team?x-allow-root=true`, { roles: [role] });
  await slice.ok('PUT', `${GROUPS}/team`, { description: 'changed', roles: [role] });
});
