import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { AuthLogin, AuthLoginLink, AuthPasskey } from '@incus/api/access/auth-login.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { LoginBrowser, type PageAnswer } from '../../../../../test/fixtures/login-browser.js';
import { type Ceremony, SoftwareAuthenticator } from '../../../../../test/fixtures/software-authenticator.js';
import { CHALLENGE_LIFETIME_MS } from './challenges.js';

const PASSKEYS = '/1.0/x-auth/passkeys';
const HOST = 'incus.example.org';
const origin = `https://${HOST}`;

let slice: DaemonSlice;
let address: string;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  address = await slice.listen();
  const members = ['bob', 'eve', 'leaver'].map((name) => `user/${name}`);
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'viewers', members, roles: [{ role: 'viewer', type: 'server' }] });
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

async function byLink(identity: string, expiry = ''): Promise<LoginBrowser> {
  const browser = new LoginBrowser(address, HOST);
  await browser.logIn({ token: (await slice.ok<AuthLoginLink>('POST', '/1.0/x-auth/login-links', { identity, expiry })).token });
  return browser;
}

const challengeOf = async (browser: LoginBrowser, path: string): Promise<string> =>
  (await browser.ok<{ challenge: string }>('POST', `${path}/options`)).challenge;
const loginChallenge = (): Promise<string> => challengeOf(new LoginBrowser(address, HOST), '/1.0/x-auth/login');

async function register(browser: LoginBrowser, key: SoftwareAuthenticator, more: Partial<Ceremony> = {}): Promise<PageAnswer<AuthPasskey>> {
  const response = key.create({ challenge: await challengeOf(browser, PASSKEYS), origin, ...more });
  return browser.ask('POST', PASSKEYS, { name: 'laptop', response });
}

async function registered(identity: string, step = 1): Promise<SoftwareAuthenticator> {
  const key = new SoftwareAuthenticator(step);
  expect((await register(await byLink(identity), key)).error).toBe('');
  return key;
}

/** @returns The error; empty after a login. */
async function logIn(key: SoftwareAuthenticator, more: Partial<Ceremony> = {}, browser = new LoginBrowser(address, HOST)): Promise<string> {
  return (await browser.logIn({ passkey: key.get({ challenge: await loginChallenge(), origin, ...more }) })).error;
}

test('a passkey is discoverable, logs its holder in, and ends its logins when it is deleted', async () => {
  const [bob, eve, key] = [await byLink('user/bob'), await byLink('user/eve'), new SoftwareAuthenticator()];
  expect(await bob.ok('GET', '/1.0/x-auth/methods')).toEqual({ oidc: false, passkey: true });
  const { metadata: passkey } = await register(bob, key);
  expect(passkey).toMatchObject({ name: 'laptop', identity: 'user/bob', host: HOST, last_used_at: '0001-01-01T00:00:00Z' });
  expect(await bob.ok('POST', `${PASSKEYS}/options`)).toMatchObject({
    rp: { id: HOST },
    user: { name: 'bob' },
    authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
    excludeCredentials: [{ id: key.id }],
  });

  const browser = new LoginBrowser(address, HOST);
  expect(await logIn(key, {}, browser)).toBe('');
  expect(await browser.ok('GET', '/1.0/x-auth/self')).toMatchObject({ id: 'user/bob', groups: ['viewers'] });
  expect(await slice.ok('GET', PASSKEYS)).toMatchObject([{ id: passkey.id, last_used_at: expect.stringMatching(/^2/) }]);
  expect(await eve.ok('GET', PASSKEYS)).toEqual([]);
  expect((await eve.ask('DELETE', `${PASSKEYS}/${passkey.id}`)).status).toBe(404);

  const phone = new LoginBrowser(address, HOST);
  await phone.logIn(await browser.ok('POST', '/1.0/x-auth/login-links', {}));
  const { closed } = await browser.listen();
  await bob.ok('DELETE', `${PASSKEYS}/${passkey.id}`);
  await closed;
  expect([await browser.status(), await phone.status(), await bob.status()]).toEqual([401, 401, 200]);
  expect(await logIn(key)).toContain('not registered here');
});

test('a login checks the origin, the RP ID, user verification, the signature and the counter', async () => {
  const key = await registered('user/bob');
  for (const host of [`${HOST}:1234`, `tenant.${HOST}`])
    expect(await logIn(key, { origin: `https://${host}`, rpId: HOST }, new LoginBrowser(address, host))).toContain('origin');
  expect(await logIn(key, { rpId: 'example.org' })).toContain('RP ID');
  expect(await logIn(key, { isUserVerified: false })).toContain('User verification');
  expect(await logIn(key, { origin: `https://${HOST}:${address.split(':')[1]}` })).toBe('');
  key.counter--;
  expect(await logIn(key)).toContain('counter');
  key.keys = new SoftwareAuthenticator().keys;
  expect(await logIn(key)).toContain('Invalid signature');
});

test('a challenge is stored only when it is used, works once, for its purpose, and expires', async () => {
  const key = await registered('user/bob', 0);
  expect(await slice.commitsTo('auth_used_challenges', async () => void (await loginChallenge()))).toBe(0);
  const passkey = key.get({ challenge: await loginChallenge(), origin });
  const answers = await Promise.all([1, 2, 3].map(() => new LoginBrowser(address, HOST).logIn({ passkey })));
  expect(answers.map(({ status }) => status).toSorted((a, b) => a - b)).toEqual([200, 401, 401]);
  for (const challenge of ['', 'f'.repeat(72), await challengeOf(await byLink('user/bob'), PASSKEYS)])
    expect(await logIn(key, { challenge })).toContain('the challenge is invalid');
  const challenge = await loginChallenge();
  jest.spyOn(Date, 'now').mockReturnValue(Date.now() + CHALLENGE_LIFETIME_MS);
  expect(await logIn(key, { challenge })).toContain('has expired');
});

test('a registration checks its origin, user verification and challenge, and takes no attestation certificates', async () => {
  const [bob, eve, key] = [await byLink('user/bob'), await byLink('user/eve'), new SoftwareAuthenticator()];
  expect((await register(bob, key, { origin: `${origin}:1234` })).error).toContain('origin');
  expect((await register(bob, key, { isUserVerified: false })).error).toContain('User verification');
  expect((await register(bob, key, { challenge: await challengeOf(eve, PASSKEYS) })).error).toContain('the challenge is invalid');
  const challenge = await challengeOf(bob, PASSKEYS);
  const post = async (name: string, response: unknown): Promise<string> => (await bob.ask('POST', PASSKEYS, { name, response })).error;
  expect(await post('key', key.create({ challenge, origin }, 'packed', [['x5c', []]]))).toContain('Attestation certificates');
  expect(await post('key', { id: 1 })).toContain('Invalid WebAuthn response');
  expect(await post('', key.create({ challenge, origin }))).toContain('it needs a name');
  expect(await post('key', key.create({ challenge, origin }))).toBe('');
  expect((await register(bob, new SoftwareAuthenticator(), { challenge })).error).toContain('was already used');
  expect((await register(eve, key)).status).toBe(409);
  bob.host = address;
  expect((await bob.ask('POST', `${PASSKEYS}/options`)).error).toContain('at an IP address');
});

test('a login with an explicit expiry registers no passkey, also through a link of its own', async () => {
  const [guest, second] = [await byLink('user/eve', '1H'), new LoginBrowser(address, HOST)];
  await second.logIn(await guest.ok('POST', '/1.0/x-auth/login-links', {}));
  const response = new SoftwareAuthenticator().create({ challenge: await challengeOf(await byLink('user/eve'), PASSKEYS), origin });
  for (const browser of [guest, second])
    expect((await browser.ask('POST', PASSKEYS, { name: 'key', response })).error).toContain('would outlast the expiry');
});

test('revoking a login warns of newer passkeys, and leaving the last group deletes them', async () => {
  const key = await registered('user/leaver');
  const login = (await slice.ok<AuthLogin[]>('GET', '/1.0/x-auth/logins')).find(({ identity }) => identity === 'user/leaver');
  const { headers } = await slice.ask('DELETE', `/1.0/x-auth/logins/${login?.id}`);
  expect(decodeURIComponent(String(headers['x-incus-warning']))).toContain('Passkey "laptop" was registered after this login');
  expect(await logIn(key)).toBe('');
  await slice.ok('DELETE', '/1.0/x-auth/groups/viewers');
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'others', members: ['user/leaver'] });
  expect(await logIn(key)).toContain('not registered here');
});
