import { randomBytes, randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { AuthSelf } from '@incus/api/access/auth-group.js';
import { CompanyCertificate } from '../../../../../test/fixtures/company-certificate.js';
import { type Answer, DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { type IssuerShape, MockIssuer, SUBJECT } from '../../../../../test/fixtures/mock-issuer.js';
import { oidcConfig, type Provider, PROVIDERS } from '../../../../../test/fixtures/provider-shapes.js';
import { type Page, RobotBrowser } from '../../../../../test/fixtures/robot-browser.js';

/** Logins with mocks of real identity providers, over HTTPS with a company's certificate. */

const company = new CompanyCertificate();
const issuer = new MockIssuer(company.tls);
let slice: DaemonSlice;
let client: TlsClient;
let origin: string;
beforeAll(async () => {
  process.env['SSL_CERT_FILE'] = company.file;
  await issuer.start();
  slice = await DaemonSlice.start();
  origin = `https://${await slice.listen()}`;
  client = await slice.client('nobody');
  const roles = [{ role: 'viewer', type: 'project', name: 'default' }];
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name: 'developers', members: ['claim/engineering'], roles });
});
afterAll(async () => {
  await slice.dispose();
  issuer.stop();
  company.remove();
});

async function use(shape: IssuerShape, config: Provider['config'] = {}): Promise<void> {
  issuer.shape = shape;
  issuer.userinfoStatus = undefined;
  await slice.ok('PATCH', '/1.0', { config: oidcConfig(issuer.url, config) });
}

/** A change of the OIDC settings ends open connections, so none is kept. */
const ask = (headers: Record<string, string>, query = ''): Promise<Answer> =>
  slice.askTls(client, 'GET', `/1.0/x-auth/self${query}`, undefined, { ...headers, connection: 'close' });
const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

async function self(headers: Record<string, string>, query = ''): Promise<AuthSelf> {
  const { error, metadata } = await ask(headers, query);
  expect(error).toBe('');
  return metadata;
}

const logIn = (browser: RobotBrowser): Promise<Page> => browser.visit(`${origin}/oidc/login`, (url) => url === `${origin}/ui/`);

async function browserCookies(): Promise<{ cookie: string }> {
  const browser = new RobotBrowser('alice');
  expect(await logIn(browser)).toMatchObject({ url: `${origin}/ui/` });
  return { cookie: browser.header(origin) };
}

const ALICE = { id: 'oidc/alice@example.org', groups: ['developers'] };
const email = { email: 'alice@example.org' };

describe.each(Object.entries<Provider>(PROVIDERS))('%s', (_, { shape, config }) => {
  beforeAll(() => use(shape, config));

  test('a browser login has the name and the groups', async () => {
    expect(await self(await browserCookies())).toMatchObject(ALICE);
  });

  test('a bearer token alone has the name and the groups', async () => {
    expect(await self(bearer(issuer.issue().access))).toMatchObject(ALICE);
  });

  test('an ID token is refused as bearer token and as cookie', async () => {
    for (const { id } of [issuer.issue(), issuer.issue('nonce')])
      for (const headers of [bearer(id), { cookie: `oidc_access=${id}` }, { cookie: `oidc_access=invented; oidc_id=${id}` }])
        expect((await ask(headers)).status).toBe(401);
  });
});

describe('claims', () => {
  test('the ID token adds claims, also after it expired, but not those of another person or an older login', async () => {
    await use({ access: {}, id: {}, userinfo: {} });
    const nowS = Math.floor(Date.now() / 1000);
    const access = issuer.jwt({ iat: nowS - 1000 });
    const nameWith = async (claims: object): Promise<string> =>
      (await self({ ...bearer(access), cookie: `oidc_id=${issuer.jwt({ ...email, ...claims })}` })).id;
    expect(await nameWith({ exp: nowS - 500 })).toBe(ALICE.id);
    for (const other of [{ sub: 'other' }, { aud: 'other' }, { exp: nowS - 2000 }]) expect(await nameWith(other)).toBe(`oidc/${SUBJECT}`);
  });

  test('userinfo is asked once for a token, and its answer about another person is ignored', async () => {
    await use({ access: {}, id: {}, userinfo: { ...email, sub: 'other' } });
    const before = issuer.userinfoCalls;
    const headers = bearer(issuer.issue().access);
    for (const { id } of await Promise.all([1, 2, 3].map(() => self(headers)))) expect(id).toBe(`oidc/${SUBJECT}`);
    expect(issuer.userinfoCalls - before).toBe(1);
  });

  test('an outage of userinfo is an error when the name depends on it, and not otherwise', async () => {
    await use(PROVIDERS.Zitadel.shape);
    issuer.userinfoStatus = 429;
    const headers = bearer(issuer.issue().access);
    expect(await ask(headers)).toMatchObject({ status: 503, error: expect.stringContaining('it answered 429') });
    expect((await self(bearer(issuer.jwt(email)))).id).toBe(ALICE.id);
    issuer.userinfoStatus = undefined;
    expect((await self(headers)).id).toBe(ALICE.id);
  });

  test('a group that lists the subject still applies when userinfo supplies an address', async () => {
    await use(PROVIDERS.Zitadel.shape);
    await slice.ok('POST', '/1.0/x-auth/groups', { name: 'old', members: [`oidc/${SUBJECT}`] });
    expect(await self(bearer(issuer.issue().access))).toMatchObject({ id: ALICE.id, groups: ['old'] });
    expect((await self(bearer(issuer.jwt(email)))).groups).toEqual([]);
    await slice.ok('DELETE', '/1.0/x-auth/groups/old');
  });

  test.each([false, 'false', 'False'])('with email_verified=%j the name is the subject, and a note says why', async (flag) => {
    await use(PROVIDERS.Authentik.shape);
    const { id, notes } = await self(bearer(issuer.jwt({ ...email, email_verified: flag })));
    expect(id).toBe(`oidc/${SUBJECT}`);
    expect(notes?.[0]).toMatch(/"alice@example.org" as not verified .* set oidc\.claim/);
  });

  test('a group path matches as a whole, not by its last part', async () => {
    await use(PROVIDERS.Keycloak.shape);
    expect((await self(bearer(issuer.jwt({ ...email, groups: ['/guests/engineering'] })))).groups).toEqual([]);
  });
});

describe('tokens that the server cannot verify', () => {
  test.each(['opaque', 'graph'] as const)('%s access tokens count together with their ID token', async (access) => {
    await use({ access, id: { ...email, groups: ['engineering'] }, userinfo: {} });
    expect(await self(await browserCookies())).toMatchObject(ALICE);
    const tokens = issuer.issue();
    expect(await self({ ...bearer(tokens.access), cookie: `oidc_id=${tokens.id}` })).toMatchObject(ALICE);
    expect((await ask(bearer(tokens.access))).error).toMatch(access === 'graph' ? /Microsoft Graph.*oidc\.scopes/ : /not a JWT/);
    const stolen = issuer.jwt({ sub: 'victim' });
    expect((await ask({ ...bearer(tokens.access), cookie: `oidc_id=${stolen}` })).status).toBe(401);
  });

  test('at_hash confirms an opaque token without userinfo', async () => {
    await use({ access: 'opaque', id: email, hasAccessHash: true });
    expect((await self(await browserCookies())).id).toBe(ALICE.id);
  });

  test('a version 1 token of Entra ID is refused with advice', async () => {
    await use(PROVIDERS['Entra ID'].shape);
    const token = issuer.jwt({ iss: 'https://sts.windows.net/tenant/', ver: '1.0' });
    expect((await ask(bearer(token))).error).toContain('requestedAccessTokenVersion');
  });

  test('a browser sees why its tokens are refused', async () => {
    await use({ access: { aud: 'other' }, id: {} });
    expect(await logIn(new RobotBrowser('alice'))).toMatchObject({
      status: 401,
      text: expect.stringContaining('not issued for the client'),
    });
  });

  test('an access token that looks like an ID token, as with Dex, counts when at_hash of the ID token names it', async () => {
    await use({ access: { ...email, at_hash: 'random', nonce: true }, id: email, hasAccessHash: true });
    expect((await self(await browserCookies())).id).toBe(ALICE.id);
    const { access, id } = issuer.issue();
    expect((await self({ ...bearer(access), cookie: `oidc_id=${id}` })).id).toBe(ALICE.id);
    const beside = (token: string, other: string): Record<string, string> => ({ ...bearer(token), cookie: `oidc_id=${other}` });
    for (const headers of [bearer(access), beside(access, issuer.issue().id), beside(id, id), beside(id, access)])
      expect((await ask(headers)).error).toContain('this is an ID token');
  });

  test('oidc.accept_id_tokens lets ID tokens in', async () => {
    await use({ access: {}, id: email, hasAccessHash: true }, { 'oidc.accept_id_tokens': 'true' });
    expect((await self(bearer(issuer.issue().id))).id).toBe(ALICE.id);
  });
});

describe('many groups', () => {
  const withGroups = (count: number): IssuerShape => {
    const claims = { ...email, groups: [...Array.from({ length: count }, () => randomUUID()), 'engineering'] };
    return { access: claims, id: claims };
  };

  test.each([
    [100, 8000],
    [500, 40_000],
  ])('with %i groups a browser logs in with cookies that it keeps, and logs out', async (count, bytesMax) => {
    await use(withGroups(count));
    const browser = new RobotBrowser('alice');
    await logIn(browser);
    const cookie = browser.header(origin);
    expect(Math.max(...cookie.split('; ').map((one) => one.length))).toBeLessThan(4096);
    expect(cookie.length).toBeLessThan(bytesMax);
    expect(await self({ cookie })).toMatchObject(ALICE);
    await browser.visit(`${origin}/oidc/logout`, (url) => url === `${origin}/ui/`);
    expect(browser.header(origin)).toBe('');
  });

  test('a token that does not fit into cookies is refused with the reason', async () => {
    await use({ access: { ...email, groups: [randomBytes(40_000).toString('hex')] }, id: {} });
    expect(await logIn(new RobotBrowser('alice'))).toMatchObject({ status: 401, text: expect.stringContaining('fewer groups') });
  });

  test('a note says when Entra ID left the groups out', async () => {
    await use(PROVIDERS['Entra ID'].shape);
    const { notes } = await self(bearer(issuer.jwt({ ...email, _claim_names: { groups: 'src1' } })));
    expect(notes).toEqual([expect.stringContaining('left out the groups'), expect.stringContaining(`identity add GROUP ${ALICE.id}`)]);
  });
});

test('a caller sees its claims, and why it lacks a right', async () => {
  await use(PROVIDERS.Keycloak.shape);
  const headers = bearer(issuer.issue().access);
  expect(await self(headers, '?entitlement=can_view&object=instance/db')).toMatchObject({
    claims: { sub: SUBJECT, azp: 'incus' },
    issuer_groups: ['/engineering'],
    check: { allowed: true },
  });
  expect((await self(headers, '?entitlement=can_exec&object=instance/db')).check).toEqual({
    allowed: false,
    reason: 'This needs the role "user" on instance "db" in project "default"',
  });
  for (const query of ['entitlement=can_exec&object=server', 'entitlement=can_view&object=constructor'])
    expect((await ask(headers, `?${query}`)).status).toBe(400);
});
