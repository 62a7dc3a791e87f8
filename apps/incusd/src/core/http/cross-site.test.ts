import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';

const UI = 'https://ui.example.com';
const BROWSER = { 'user-agent': 'Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0' };

let slice: DaemonSlice;
let address: string;
let user: TlsClient;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  address = await slice.listen();
  user = await slice.client('user');
  const certificate = user.certificate.certificate.replaceAll(/-----.*-----|\n/g, '');
  await slice.ok('POST', '/1.0/certificates', { name: 'user', type: 'client', certificate });
});
afterAll(() => slice.dispose());

type Headers = Readonly<Record<string, string>>;

const allow = (origin: string, credentials = ''): Promise<never> =>
  slice.ok('PATCH', '/1.0', { config: { 'core.https_allowed_origin': origin, 'core.https_allowed_credentials': credentials } });

/** @returns 101, or the status of the refusal. */
function upgraded(headers: Headers, via: 'tls' | 'unix' = 'tls'): Promise<number> {
  const { certificate: cert, key } = user.certificate;
  const socket =
    via === 'tls'
      ? new WebSocket(`wss://${address}/1.0/events`, { headers, cert, key, rejectUnauthorized: false })
      : new WebSocket(`ws+unix://${join(slice.dir, 'unix.socket')}:/1.0/events`, { headers });
  return new Promise((resolve, reject) => {
    socket.once('open', () => {
      resolve(101);
      socket.close();
    });
    socket.once('unexpected-response', (request, response) => {
      resolve(response.statusCode ?? 0);
      request.destroy();
    });
    socket.once('error', reject);
  });
}

test('a page of another site opens no websocket with the certificate of the user who looks at it', async () => {
  await allow('');
  for (const origin of ['https://evil.example', 'null', `https://evil.example/${address}`])
    expect(await upgraded({ ...BROWSER, origin })).toBe(403);
  expect(await upgraded({ ...BROWSER, origin: `https://${address}`, 'sec-fetch-site': 'cross-site' })).toBe(403);
  // Nor through a proxy that passes on to the unix socket.
  expect(await upgraded({ ...BROWSER, origin: 'https://evil.example' }, 'unix')).toBe(403);
});

test('the own web interface does, also behind a reverse proxy', async () => {
  await allow('');
  expect(await upgraded({ ...BROWSER, origin: `https://${address}` })).toBe(101);
  expect(await upgraded({ ...BROWSER, origin: UI, 'x-forwarded-host': 'ui.example.com' })).toBe(101);
  expect(await upgraded({ ...BROWSER, origin: UI, 'sec-fetch-site': 'same-origin' })).toBe(101);
  await allow(UI);
  expect(await upgraded({ ...BROWSER, origin: UI })).toBe(101);
  expect(await upgraded({ ...BROWSER, origin: UI, 'sec-fetch-site': 'cross-site' })).toBe(101);
  expect(await upgraded({ ...BROWSER, origin: 'https://ui.example.com.evil.example' })).toBe(403);
});

test('programs that name an origin are no pages', async () => {
  await allow('');
  // pylxd, whose Host is not even one.
  expect(await upgraded({ origin: 'ws+unix://localhost', host: 'localhost:None' }, 'unix')).toBe(101);
  expect(await upgraded({ origin: 'http://localhost', host: 'incus' }, 'unix')).toBe(101);
  expect(await upgraded({ origin: `wss://${address}`, host: 'balancer' })).toBe(101);
});

test('websockets have a list of allowed origins to themselves', async () => {
  await allow('');
  const tried = async (value: string): Promise<number[]> => {
    await slice.ok('PATCH', '/1.0', { config: { 'core.https_allowed_websocket_origin': value } });
    return [await upgraded({ ...BROWSER, origin: UI }), await upgraded({ ...BROWSER, origin: 'https://other.example:444' })];
  };
  expect(await tried(`https://a.example, ${UI}`)).toEqual([101, 403]);
  expect(await tried('other.example')).toEqual([403, 101]);
  expect(await tried('*')).toEqual([101, 101]);
  expect(await tried('')).toEqual([403, 403]);
});

test('any origin is an offer to pages without credentials', async () => {
  await allow('*', 'true');
  expect(await upgraded({ ...BROWSER, origin: 'https://evil.example' })).toBe(403);
});

test('requests of another site need an allowed origin, and its credentials as well when they carry a certificate', async () => {
  const stranger = await slice.client('stranger');
  const from = { origin: UI, 'sec-fetch-site': 'cross-site' };
  const status = async (client: TlsClient, headers: Headers = from): Promise<number> =>
    (await slice.askTls(client, 'GET', '/1.0', undefined, headers)).status;
  await allow('');
  expect([await status(user), await status(stranger)]).toEqual([403, 403]);
  await allow(UI);
  expect([await status(user), await status(stranger)]).toEqual([403, 200]);
  await allow(UI, 'true');
  expect([await status(user), await status(stranger)]).toEqual([200, 200]);
  expect(await status(user, { ...from, origin: 'https://evil.example' })).toBe(403);
  // A form or an image names no origin.
  expect(await status(user, { 'sec-fetch-site': 'cross-site' })).toBe(403);
  const { headers } = await slice.askTls(user, 'GET', '/1.0', undefined, from);
  expect(headers).toMatchObject({ 'access-control-allow-origin': UI, 'access-control-allow-credentials': 'true' });
});
