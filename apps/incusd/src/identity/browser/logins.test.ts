import { createPrivateKey } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { SignJWT } from 'jose';
import type { AuditEntry, AuditRecord } from '@incus/api/access/audit.js';
import type { AuthLogin, AuthLoginLink, AuthLoginLinksPost } from '@incus/api/access/auth-login.js';
import { LINKS_MAX } from '@incus/db/repositories/access/auth-logins.repository.js';
import { localAdministrators } from '@incus/db/repositories/access/auth-holders.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { LoginBrowser } from '../../../../../test/fixtures/login-browser.js';
import { until } from '../../../../../test/fixtures/until.js';
import { STRANGER_REFUSALS_MAX } from '../audit/refusal-limit.js';

const LINKS = '/1.0/x-auth/login-links';
const LOGINS = '/1.0/x-auth/logins';
const VIEWER = { role: 'viewer', type: 'project', name: 'web' };

let slice: DaemonSlice;
let address: string;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['web', 'db']) await slice.ok('POST', '/1.0/projects', { name });
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'viewers', members: ['user/bob', 'user/eve'], roles: [VIEWER] });
});
afterAll(() => slice.dispose());

const link = (post: Partial<AuthLoginLinksPost> = {}): Promise<AuthLoginLink> => slice.ok('POST', LINKS, post);

async function open({ token }: Pick<AuthLoginLink, 'token'>): Promise<LoginBrowser> {
  const browser = new LoginBrowser(address);
  expect((await browser.logIn({ token })).error).toBe('');
  return browser;
}

const loginOf = async (browser: LoginBrowser): Promise<AuthLogin> =>
  (await browser.ok<AuthLogin[]>('GET', LOGINS)).find(({ current }) => current)!;

async function trusted(name: string, rights: object): Promise<TlsClient> {
  const client = await slice.client(name);
  const certificate = client.certificate.certificate.replaceAll(/-----[^-]+-----|\s/g, '');
  await slice.ok('POST', '/1.0/certificates', { type: 'client', name, certificate, ...rights });
  return client;
}

test('without core.https_address the error names the command that sets it', async () => {
  expect((await slice.ask('POST', LINKS, {})).error).toContain('incus config set core.https_address=:8443');
  address = await slice.listen();
});

test('a link of the Unix socket logs one browser in as an administrator, who is still a remote client', async () => {
  const made = await link();
  expect(made).toMatchObject({ identity: expect.stringMatching(/^admin\/./), urls: [`https://${address}/ui/login#${made.token}`] });
  const browsers = Array.from({ length: 4 }, () => new LoginBrowser(address));
  const answers = await Promise.all(browsers.map((browser) => browser.logIn({ token: made.token })));
  expect(answers.map(({ status }) => status).toSorted((a, b) => a - b)).toEqual([200, 401, 401, 401]);
  const cookie = `^__Host-incus_login_${address.split(':')[1]}=[\\w-]{43}; Path=/; Max-Age=4\\d{4}; HttpOnly; Secure; SameSite=Strict$`;
  expect(answers.flatMap(({ headers }) => headers['set-cookie'] ?? [])).toEqual([expect.stringMatching(new RegExp(cookie))]);

  const browser = browsers.find(({ proof }) => proof !== '')!;
  const name = made.identity.slice('admin/'.length);
  expect(await browser.ok('GET', '/1.0')).toMatchObject({ auth: 'trusted', auth_user_name: name, auth_user_method: 'admin' });
  expect(await browser.ok('GET', '/1.0/x-auth/self')).toMatchObject({ id: made.identity, roles: [{ role: 'admin', type: 'server' }] });
  expect((await browser.ask('GET', '/internal/sql?database=global')).status).toBe(403);
  const stored = JSON.stringify(slice.store.readNow((view) => view.all('SELECT * FROM auth_logins')));
  for (const secret of [made.token, browser.proof, browser.cookie.split('=')[1]]) expect(stored).not.toContain(secret);
});

test.each(['nobody', 'no-such-user'])('the links and logins of %s end, who cannot open the Unix socket', async (name) => {
  const [browser, unused] = [await open(await link()), await link()];
  await slice.store.transaction(async (tx) => {
    for (const table of ['auth_logins', 'auth_login_links']) tx.run(`UPDATE ${table} SET holder = ? WHERE kind = 'admin'`, name);
  });
  expect((await browser.ask('GET', '/1.0/instances')).error).toContain('is not in the group');
  expect(slice.store.readNow(localAdministrators)).toEqual([]);
  expect((await new LoginBrowser(address).logIn({ token: unused.token })).status).toBe(401);
});

test('a request needs the cookie and the proof of the same login', async () => {
  const [browser, other] = [await open(await link()), await open(await link())];
  const asked = (headers: Record<string, string>, query = ''): Promise<unknown> => browser.ask('GET', `/1.0${query}`, undefined, headers);
  expect(await asked({ cookie: '' })).toMatchObject({ status: 401 });
  expect(await asked({ cookie: other.cookie })).toMatchObject({ status: 401 });
  expect(await asked({ 'x-incus-login': 'wrong' })).toMatchObject({ status: 401 });
  expect(await asked({ 'x-incus-login': '' })).toMatchObject({ status: 200, metadata: { auth: 'untrusted' } });
  expect(await asked({ cookie: `__Host-incus_login_1=other; ${browser.cookie}` })).toMatchObject({ metadata: { auth: 'trusted' } });
  const byQuery = await slice.askTls(await slice.client('stranger'), 'GET', `/1.0?x-login=${browser.proof}`, undefined, {
    cookie: browser.cookie,
  });
  expect(byQuery.metadata).toMatchObject({ auth: 'trusted' });
});

test('a user has the roles of its groups, sees and revokes only its own logins, and names nobody else', async () => {
  const [bob, eve] = [await open(await link({ identity: 'user/bob' })), await open(await link({ identity: 'user/eve' }))];
  expect(await bob.ok('GET', '/1.0')).toMatchObject({ auth_user_name: 'bob', auth_user_method: 'user' });
  expect(await bob.ok('GET', '/1.0/projects')).toEqual(['/1.0/projects/web']);
  expect((await bob.ask('POST', '/1.0/profiles?project=web', { name: 'p' })).status).toBe(403);
  expect(await bob.ok('GET', LOGINS)).toMatchObject([
    { identity: 'user/bob', method: 'link', address: '127.0.0.1', user_agent: 'Test browser', current: true },
  ]);
  expect((await bob.ask('DELETE', `${LOGINS}/${(await loginOf(eve)).id}`)).status).toBe(404);
  expect((await bob.ask('POST', LINKS, { identity: 'user/eve' })).error).toContain('Only an administrator');
  expect((await bob.ask('POST', LINKS, { expiry: '13H' })).error).toContain('longer than core.login_expiry');
});

test('revocation, logout and expiry end a login and close its websockets', async () => {
  const [revoked, leaving, short] = [await open(await link()), await open(await link()), await open(await link({ expiry: '2S' }))];
  const [ofShort, ofRevoked, ofLeaving] = [await short.listen(), await revoked.listen(), await leaving.listen()];
  await slice.ok('DELETE', `${LOGINS}/${(await loginOf(revoked)).id}`);
  await ofRevoked.closed;
  expect((await leaving.ask('DELETE', '/1.0/x-auth/login')).headers['set-cookie']).toEqual([expect.stringContaining('Max-Age=0')]);
  await Promise.all([ofLeaving.closed, ofShort.closed]);
  expect([await revoked.status(), await leaving.status(), await short.status()]).toEqual([401, 401, 401]);
  // The old proof does not get in the way.
  expect(await revoked.ok('GET', '/1.0/x-auth/methods')).toEqual({ oidc: false, passkey: false });
  expect((await revoked.logIn({ token: (await link()).token })).status).toBe(200);
});

test('a login cannot renew itself: the logins of its links end with it', async () => {
  const first = await open(await link({ identity: 'user/bob', expiry: '1H' }));
  const second = await open(await first.ok('POST', LINKS, {}));
  const third = await open(await second.ok('POST', LINKS, { identity: 'user/bob', expiry: '5H' }));
  const unused = await third.ok<AuthLoginLink>('POST', LINKS, {});
  expect((await loginOf(third)).expires_at).toBe((await loginOf(first)).expires_at);
  await first.ok('DELETE', '/1.0/x-auth/login');
  expect([await second.status(), await third.status(), (await third.logIn({ token: unused.token })).status]).toEqual([401, 401, 401]);
});

test('a user that leaves its last group loses its logins and links for good', async () => {
  const setMembers = (...members: string[]): Promise<never> => slice.ok('PATCH', '/1.0/x-auth/groups/viewers', { members });
  const [eve, unused] = [await open(await link({ identity: 'user/eve' })), await link({ identity: 'user/eve' })];
  const { closed } = await eve.listen('web');
  await setMembers('user/bob');
  await closed;
  await setMembers('user/bob', 'user/eve');
  expect([await eve.status(), (await eve.logIn({ token: unused.token })).status]).toEqual([401, 401]);
});

test('the login of a certificate has its rights of the moment, and ends when it is removed or replaced', async () => {
  const client = await trusted('tenant', { restricted: true, projects: ['web'] });
  const { fingerprint } = client.certificate;
  const entry = `/1.0/certificates/${fingerprint}`;
  const made = (await slice.askTls(client, 'POST', LINKS, {}, { host: 'incus.example.org' })).metadata as AuthLoginLink;
  expect(made.urls.map((url) => new URL(url).host)).toEqual(['incus.example.org', address]);
  const browser = await open(made);
  expect(await browser.ok('GET', '/1.0')).toMatchObject({ auth_user_name: fingerprint, auth_user_method: 'tls' });
  const renewed = (await slice.client('renewed')).certificate;
  expect((await browser.ask('PATCH', entry, { certificate: renewed.certificate })).error).toContain('cannot replace its certificate');
  await slice.ok('PATCH', entry, { projects: ['db'] });
  expect(await browser.ok('GET', '/1.0/projects')).toEqual(['/1.0/projects/db']);
  const { closed } = await browser.listen('db');
  await slice.ok('DELETE', entry);
  await closed;
  await trusted('tenant', {});
  expect(await browser.status()).toBe(401);

  const named = await open(await link({ identity: `tls/${fingerprint.slice(0, 12)}` }));
  await slice.ok('PATCH', entry, { certificate: renewed.certificate });
  expect(await named.status()).toBe(401);
  expect(JSON.stringify(await slice.ok('GET', LOGINS))).not.toContain(fingerprint);
});

test('the authorization scriptlet judges every kind of login', async () => {
  const browsers = [await open(await link()), await open(await link({ identity: 'user/bob' }))];
  const scriptlet = 'def authorize(details, object, entitlement):\n  return details.Protocol not in ["admin", "user"]';
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.scriptlet': scriptlet } });
  for (const browser of browsers) expect((await browser.ask('GET', '/1.0/projects/web')).error).toContain('authorization scriptlet');
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.scriptlet': '' } });
});

test('API tokens and JWTs of a certificate get no link for themselves', async () => {
  const { token } = await slice.ok<{ token: string }>('POST', '/1.0/x-auth/tokens', { name: 'ci', groups: ['viewers'] });
  const { fingerprint, key } = (await trusted('signer', {})).certificate;
  const jwt = await new SignJWT({ sub: fingerprint })
    .setProtectedHeader({ alg: 'ES384' })
    .setExpirationTime('1h')
    .sign(createPrivateKey(key));
  const program = new LoginBrowser(address, 'incus.example.org');
  for (const secret of [token, jwt])
    for (const path of [LINKS, '/1.0/x-auth/passkeys/options'])
      expect((await program.ask('POST', path, {}, { authorization: `Bearer ${secret}` })).error).toContain('Tokens are for programs');
});

test('invalid links, users and lifetimes are refused with the reason', async () => {
  const { fingerprint } = (await trusted('prometheus', { type: 'metrics' })).certificate;
  for (const [post, reason] of [
    [{ identity: 'bob' }, 'write user/NAME or tls/FINGERPRINT'],
    [{ identity: 'admin/somebody-else' }, 'write user/NAME or tls/FINGERPRINT'],
    [{ identity: 'user/nobody' }, 'is in no group'],
    [{ identity: 'oidc/alice@example.org' }, 'Log in at /oidc/login'],
    [{ identity: 'token/ci' }, 'Tokens are for programs'],
    [{ identity: `tls/${fingerprint}` }, 'is of type metrics'],
    [{ role: 'viewer' }, 'unknown field'],
    ...['soon', '0S', '2y', '99999999999999999999d'].map((expiry) => [{ expiry }, 'from one second to one year'] as const),
  ] as const)
    expect((await slice.ask('POST', LINKS, post)).error).toContain(reason);
  expect((await slice.ask('POST', '/1.0/x-auth/groups', { name: 'g', members: ['user/bö'] })).error).toContain('Invalid user name');
  expect((await slice.ask('PATCH', '/1.0', { config: { 'core.login_expiry': '0S' } })).error).toContain('from one second to one year');
  const stranger = new LoginBrowser(address);
  expect((await stranger.logIn({})).status).toBe(400);
  expect((await stranger.logIn({ token: 'x'.repeat(20_000) })).status).toBe(413);
});

test('an identity keeps only its newest links', async () => {
  for (let count = 0; count <= LINKS_MAX; count++) await link({ identity: 'user/bob' });
  expect(slice.store.readNow((view) => view.all("SELECT 1 FROM auth_login_links WHERE holder = 'bob'"))).toHaveLength(LINKS_MAX);
});

test('the audit log has links, logins, failures and logouts by name, and only a few failures of strangers', async () => {
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'carol', members: ['user/carol'] });
  const expired = await link({ identity: 'user/carol' });
  const expire = "UPDATE auth_login_links SET expires_at = '2000-01-01T00:00:00.000Z' WHERE holder = 'carol'";
  await slice.store.transaction(async (tx) => void tx.run(expire));
  const stranger = new LoginBrowser(address, 'incus.example.org');
  expect((await stranger.logIn({ token: expired.token })).error).toContain('the link has expired');
  for (let count = 0; count <= STRANGER_REFUSALS_MAX; count++) {
    await stranger.logIn({ token: 'wrong' });
    await stranger.ok('POST', '/1.0/x-auth/login/options');
  }
  const carol = await open(await link({ identity: 'user/carol' }));
  const objects = [`${LOGINS}/${(await loginOf(carol)).id}`];
  await carol.ok('DELETE', '/1.0/x-auth/login');

  let entries: AuditEntry[] = [];
  const ofCarol = (): AuditEntry[] => entries.filter(({ user }) => user === 'carol');
  const read = async (): Promise<boolean> => {
    entries = (await slice.ok<AuditRecord[]>('GET', '/1.0/x-audit?after=0&limit=1000')).map(({ entry }) => entry);
    return ofCarol().length === 3;
  };
  await until(read, 10_000, 'the audit records');
  const common = { protocol: 'user', address: '127.0.0.1', path: '/1.0/x-auth/login' };
  expect(ofCarol()).toMatchObject([
    { ...common, method: 'POST', status: 401 },
    { ...common, method: 'POST', status: 200, objects },
    { ...common, method: 'DELETE', status: 200, objects },
  ]);
  expect(entries).toContainEqual(expect.objectContaining({ protocol: 'unix', path: LINKS, objects: ['user/carol'] }));
  expect(entries.filter(({ user, method }) => user === '' && method === 'POST')).toHaveLength(STRANGER_REFUSALS_MAX);
});
