import { request } from 'node:https';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { deviceLogin } from '../../../../../test/fixtures/device-login.js';
import { CONFIDENTIAL, type OidcServer, startOidcProvider } from '../../../../../test/fixtures/oidc-provider.js';
import { RobotBrowser } from '../../../../../test/fixtures/robot-browser.js';

/** Logins against a real provider, over real connections. */

let slice: DaemonSlice;
let provider: OidcServer;
let origin: string;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  origin = `https://${await slice.listen()}`;
  provider = await startOidcProvider({ redirectUris: [`${origin}/oidc/callback`], accessTokenS: 3600 });
  await slice.ok('PATCH', '/1.0', {
    config: {
      'authorization.client.oidc': 'allow',
      'oidc.issuer': provider.issuer,
      'oidc.client.id': 'incus',
      'oidc.scopes': 'openid,offline_access,email',
    },
  });
});
afterAll(async () => {
  await provider.stop();
  await slice.dispose();
});

interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: { readonly error: string; readonly metadata: Record<string, string> };
}

const ask = (path: string, headers: Record<string, string>): Promise<Answer> =>
  new Promise((resolve, reject) => {
    request(`${origin}${path}`, { headers, rejectUnauthorized: false, agent: false }, (answer) => {
      let text = '';
      answer.on('data', (chunk: Buffer) => (text += chunk.toString()));
      answer.on('end', () =>
        resolve({ status: answer.statusCode ?? 0, headers: answer.headers, body: JSON.parse(text === '' ? '{}' : text) as Answer['body'] }),
      );
    })
      .on('error', reject)
      .end();
  });

test('a client without a login learns how to get one, and is known by it', async () => {
  const stranger = await ask('/1.0', {});
  expect(stranger.body.metadata).toMatchObject({ auth: 'untrusted', auth_methods: ['tls', 'oidc'] });
  // What stock clients send before they have a token.
  const refused = await ask('/1.0', { authorization: 'Bearer ' });
  expect(refused).toMatchObject({
    status: 401,
    headers: {
      'x-incus-oidc-issuer': provider.issuer,
      'x-incus-oidc-clientid': 'incus',
      'x-incus-oidc-audience': '',
      'x-incus-oidc-scopes': 'openid,offline_access,email',
    },
  });
  const { access } = await deviceLogin(provider.issuer, 'alice');
  const known = await ask('/1.0', { authorization: `Bearer ${access}` });
  expect(known.body.metadata).toMatchObject({ auth: 'trusted', auth_user_name: 'alice@example.org', auth_user_method: 'oidc' });
});

test('a browser logs in, is known by its cookies, stays logged in after they expire, and logs out', async () => {
  const browser = new RobotBrowser('bob');
  const end = await browser.visit(`${origin}/oidc/login`, (url) => url.startsWith(`${origin}/ui`));
  expect(end.url).toBe(`${origin}/ui/`);
  expect((await ask('/1.0', { cookie: browser.header(origin) })).body.metadata).toMatchObject({ auth_user_name: 'bob@example.org' });
  // An access token that is no good any more is replaced with the help of the other cookie, once for all that is sent at once.
  const refresh = browser.cookie(origin, 'oidc_refresh') ?? '';
  const both = await Promise.all([1, 2].map(() => ask('/1.0', { cookie: `oidc_access=old; oidc_refresh=${refresh}` })));
  for (const { body, headers } of both) {
    expect(body.metadata).toMatchObject({ auth_user_name: 'bob@example.org' });
    expect(headers['set-cookie']).toEqual(
      expect.arrayContaining([expect.stringMatching(/^oidc_access=.*HttpOnly; Secure; SameSite=Strict/)]),
    );
  }
  await browser.visit(`${origin}/oidc/logout`, (url) => !url.startsWith(origin) || url.includes('/ui'));
  expect(browser.cookie(origin, 'oidc_access')).toBeUndefined();
});

test('a code is good for one login, in the browser that began it', async () => {
  const browser = new RobotBrowser('carol');
  const isCallback = (url: string): boolean => url.startsWith(`${origin}/oidc/callback`);
  const { url } = await browser.visit(`${origin}/oidc/login`, isCallback);
  const path = url.slice(origin.length);
  const login = browser.header(origin);
  expect((await ask(path, {})).body.error).toContain('No login was started in this browser');
  await browser.visit(url, (next) => next.endsWith('/ui/'));
  expect(browser.cookie(origin, 'oidc_access')).toBeDefined();
  // The same code again, with everything that the browser had.
  expect(await ask(path, { cookie: login })).toMatchObject({ status: 401 });
  // A code of somebody else's login.
  const other = new RobotBrowser('mallory');
  await other.visit(`${origin}/oidc/login`, isCallback);
  expect(await ask(path, { cookie: other.header(origin) })).toMatchObject({ status: 401 });
});

test('a client with a secret logs people in, and with a wrong one nobody', async () => {
  const logIn = async (secret: string): Promise<number> => {
    await slice.ok('PATCH', '/1.0', { config: { 'oidc.client.id': CONFIDENTIAL.id, 'oidc.client.secret': secret } });
    const browser = new RobotBrowser('erin');
    const { url } = await browser.visit(`${origin}/oidc/login`, (next) => next.startsWith(`${origin}/oidc/callback`));
    return (await ask(url.slice(origin.length), { cookie: browser.header(origin) })).status;
  };
  expect(await logIn(CONFIDENTIAL.secret)).toBe(302);
  expect(await logIn('a wrong one')).toBe(401);
  await slice.ok('PATCH', '/1.0', { config: { 'oidc.client.id': 'incus', 'oidc.client.secret': '' } });
});

test('logins go on while the issuer is down', async () => {
  const { access } = await deviceLogin(provider.issuer, 'alice');
  const { access: unused } = await deviceLogin(provider.issuer, 'dave');
  expect((await ask('/1.0', { authorization: `Bearer ${access}` })).status).toBe(200);
  await provider.stop();
  // Its signature has not been seen before: the keys have.
  expect((await ask('/1.0', { authorization: `Bearer ${unused}` })).body.metadata).toMatchObject({ auth_user_name: 'dave@example.org' });
  await provider.start();
});
