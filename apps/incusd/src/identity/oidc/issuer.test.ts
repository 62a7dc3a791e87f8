import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { type CryptoKey, exportJWK, generateKeyPair, type JSONWebKeySet, type JWTPayload, SignJWT, UnsecuredJWT } from 'jose';
import { ServiceClient } from '@incus/client/web/service-client.js';
import type { OidcSettings } from '../../core/access/oidc-settings.js';
import { Issuer } from './issuer.js';

/** What a server accepts from an issuer, one that signs whatever a test wants included. */

const SECOND = 1000;
const MINUTE = 60 * SECOND;
let nowMs = Date.now();
const nowS = (): number => Math.floor(nowMs / SECOND);

interface SigningKey {
  readonly id: string;
  readonly key: CryptoKey;
}
let published: JSONWebKeySet;
let keyRequests = 0;
let isDown = false;
/** ID token of the next answer to a code. */
let idToken = '';
let server: Server;
let address: string;
let first: SigningKey;

/** @returns A key that the issuer shows from now on, instead of those before. */
async function rotate(id: string): Promise<SigningKey> {
  const { publicKey, privateKey } = await generateKeyPair('RS256');
  published = { keys: [{ ...(await exportJWK(publicKey)), kid: id, alg: 'RS256', use: 'sig' }] };
  return { id, key: privateKey };
}

beforeAll(async () => {
  first = await rotate('first');
  server = createServer((request, response) => {
    const pages: Readonly<Record<string, () => object>> = {
      '/.well-known/openid-configuration': () => ({
        issuer: address,
        jwks_uri: `${address}/keys`,
        authorization_endpoint: `${address}/authorize`,
        token_endpoint: `${address}/token`,
        response_types_supported: ['code'],
      }),
      '/keys': () => {
        keyRequests++;
        return published;
      },
      '/token': () => ({ access_token: 'opaque', token_type: 'bearer', id_token: idToken }),
    };
    const page = isDown ? undefined : pages[request.url ?? ''];
    response.writeHead(page === undefined ? 503 : 200, { 'content-type': 'application/json' }).end(JSON.stringify(page?.() ?? {}));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

const settings = (changed: Partial<OidcSettings> = {}): OidcSettings => ({
  ...{ issuer: address, clientId: 'incus', clientSecret: '', audience: '', scopes: ['openid'], claim: '', groupsClaim: 'groups' },
  acceptsIdTokens: false,
  ...changed,
});

const web = new ServiceClient();
let issuer: Issuer;
beforeEach(async () => {
  nowMs = Date.now();
  isDown = false;
  issuer = new Issuer(settings(), web, () => nowMs);
});

const claims = (changed: JWTPayload = {}): JWTPayload => ({
  ...{ iss: address, aud: 'incus', sub: 'alice', iat: nowS(), exp: nowS() + 60 },
  ...changed,
});
const signed = (payload: JWTPayload, { id, key }: SigningKey = first): Promise<string> =>
  new SignJWT(payload).setProtectedHeader({ alg: 'RS256', kid: id }).sign(key);

describe('tokens', () => {
  test('a good one is accepted', async () => {
    expect(await issuer.verify(await signed(claims()))).toMatchObject({ sub: 'alice' });
  });

  test.each<[string, () => JWTPayload, string]>([
    ['another issuer', () => claims({ iss: 'http://127.0.0.1:1' }), '"iss"'],
    ['no issuer', () => claims({ iss: undefined }), '"iss"'],
    ['another client', () => claims({ aud: 'mail' }), 'not issued for the client "incus"'],
    ['no audience', () => claims({ aud: undefined }), 'not issued for the client "incus"'],
    ['an expired one', () => claims({ exp: nowS() - 31 }), '"exp"'],
    ['one that never expires', () => claims({ exp: undefined }), '"exp"'],
    ['one that is not good yet', () => claims({ nbf: nowS() + 31 }), '"nbf"'],
    ['one without a user', () => claims({ sub: '' }), 'names no user'],
  ])('%s is refused', async (_, payload, reason) => {
    await expect(issuer.verify(await signed(payload()))).rejects.toMatchObject({
      kind: 'unauthenticated',
      message: expect.stringContaining(reason),
    });
  });

  test('clocks may differ by half a minute', async () => {
    expect(await issuer.verify(await signed(claims({ exp: nowS() - 29 })))).toMatchObject({ sub: 'alice' });
    expect(await issuer.verify(await signed(claims({ nbf: nowS() + 29 })))).toMatchObject({ sub: 'alice' });
  });

  test('no signature, one with a guessable key and one by somebody else are refused', async () => {
    const none = new UnsecuredJWT(claims()).encode();
    const withClientId = await new SignJWT(claims())
      .setProtectedHeader({ alg: 'HS256', kid: 'first' })
      .sign(Buffer.from('incus'.padEnd(32)));
    const { privateKey } = await generateKeyPair('RS256');
    const forged = await signed(claims(), { id: 'first', key: privateKey });
    for (const token of [none, withClientId, forged, `${forged}x`, 'a.b.c', ''])
      await expect(issuer.verify(token)).rejects.toMatchObject({ kind: 'unauthenticated' });
  });

  test('with an audience, tokens must be for it', async () => {
    const strict = new Issuer(settings({ audience: 'https://incus.example' }), web, () => nowMs);
    expect(await strict.verify(await signed(claims({ aud: ['x', 'https://incus.example'] })))).toMatchObject({ sub: 'alice' });
    await expect(strict.verify(await signed(claims()))).rejects.toThrow('not for the audience "https://incus.example"');
  });
});

describe('keys', () => {
  test('a new one is fetched when a token needs it, but strangers cannot make us ask all the time', async () => {
    await issuer.verify(await signed(claims()));
    nowMs += MINUTE;
    const second = await rotate('second');
    expect(await issuer.verify(await signed(claims(), second))).toMatchObject({ sub: 'alice' });
    const before = keyRequests;
    const made = { id: 'made up', key: second.key };
    for (let i = 0; i < 5; i++) await expect(issuer.verify(await signed(claims(), made))).rejects.toThrow('no applicable key');
    expect(keyRequests).toBe(before);
    // The old one is no longer good.
    await expect(issuer.verify(await signed(claims()))).rejects.toMatchObject({ kind: 'unauthenticated' });
    first = second;
  });

  test('known ones go on working while the issuer is down; a server that knows none says so', async () => {
    await issuer.verify(await signed(claims()));
    isDown = true;
    nowMs += 60 * MINUTE;
    expect(await issuer.verify(await signed(claims()))).toMatchObject({ sub: 'alice' });
    const late = new Issuer(settings(), web, () => nowMs);
    const token = await signed(claims());
    await expect(late.verify(token)).rejects.toMatchObject({
      kind: 'unavailable',
      message: expect.stringContaining(`OpenID Connect issuer "${address}" cannot be used`),
    });
    isDown = false;
    expect(await late.verify(token)).toMatchObject({ sub: 'alice' });
  });
});

describe('logins of browsers', () => {
  const checks = { state: 'state', nonce: 'nonce', verifier: 'v'.repeat(43) };
  const callback = (state: string): URL => new URL(`https://incus.example/oidc/callback?code=1&state=${state}`);

  test('the issuer must repeat what the login began with', async () => {
    idToken = await signed(claims({ nonce: 'nonce' }));
    expect(await issuer.finishLogin(callback('state'), checks)).toMatchObject({ access: 'opaque', id: idToken });
    await expect(issuer.finishLogin(callback('other'), checks)).rejects.toMatchObject({ kind: 'unauthenticated' });
    for (const wrong of [claims({ nonce: 'other' }), claims(), claims({ nonce: 'nonce', aud: 'mail' })]) {
      idToken = await signed(wrong);
      await expect(issuer.finishLogin(callback('state'), checks)).rejects.toMatchObject({ kind: 'unauthenticated' });
    }
  });
});
