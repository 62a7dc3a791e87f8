import { once } from 'node:events';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { signedBy } from '../../../../../test/fixtures/key-token.js';
import { TestAuthority } from '../../../../../test/fixtures/test-authority.js';
import { TrustedClock } from '../member/trusted-clock.js';

const HOUR_MS = 3_600_000;

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

/** The server has no CA, so it knows the certificate by its trust store alone. */
async function trustedForAnHour(type: string): Promise<TlsClient> {
  const { client } = await (await TestAuthority.make()).issue('guest', { endsMs: Date.now() + HOUR_MS });
  await slice.ok('POST', '/1.0/certificates', { type, certificate: client.certificate.certificate.replace(/-----[A-Z ]+-----|\s/g, '') });
  return client;
}

const passTwoHours = (): void => void jest.spyOn(TrustedClock.prototype, 'latestMs').mockReturnValue(Date.now() + 2 * HOUR_MS);

test('an expired certificate is refused with the reason, also through a token that its key has signed', async () => {
  const client = await trustedForAnHour('client');
  const proxy = await slice.client('proxy');
  const errors = async (): Promise<string[]> => [
    (await slice.askTls(client, 'GET', '/1.0/projects')).error,
    (await slice.askTls(proxy, 'GET', '/1.0/projects', undefined, await signedBy(client))).error,
  ];
  expect(await errors()).toEqual(['', '']);
  passTwoHours();
  const refusal = expect.stringMatching(/^not authorized: the certificate has expired on \d{4}-/);
  expect(await errors()).toEqual([refusal, refusal]);
});

test('an expired certificate for metrics gets none', async () => {
  const client = await trustedForAnHour('metrics');
  const status = async (): Promise<number> => (await slice.askTls(client, 'GET', '/1.0/metrics/targets')).status;
  expect(await status()).toBe(200);
  passTwoHours();
  expect(await status()).toBe(403);
});

test('an open connection ends when its certificate expires, and not before', async () => {
  const { agent } = await trustedForAnHour('client');
  const events = new WebSocket(`${slice.websocketUrl}/1.0/events?type=lifecycle`, { agent });
  await once(events, 'open');
  const { reviews } = slice.trust;
  await reviews.now();
  await Promise.all([once(events, 'message'), slice.ok('POST', '/1.0/profiles', { name: 'seen' })]);
  passTwoHours();
  const [[code]] = await Promise.all([once(events, 'close'), reviews.now()]);
  expect(code).toBe(1006);
});
