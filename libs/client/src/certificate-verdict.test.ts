import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { beforeAll, expect, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import { type Issued, newKeys, SERVER_USAGE, TestAuthority } from '../../../test/fixtures/test-authority.js';
import { type TlsOptions, TlsTransport } from './tls-transport.js';

let authority: TestAuthority;
let stored: Issued;

beforeAll(async () => {
  authority = await TestAuthority.make();
  stored = await authority.issue('server', { usage: SERVER_USAGE });
});

const pemOf = ({ client }: Issued): string => client.certificate.certificate;
const withCa = (): TlsOptions => ({ serverCertificate: pemOf(stored), authority: authority.certificate.toString('pem') });

/** @param issuers The server sends them along. @returns Why the client has sent nothing; empty if the request has arrived. */
async function refusalOf(shown: Issued, options: TlsOptions, ...issuers: readonly Issued[]): Promise<string> {
  let hasArrived = false;
  const cert = [shown, ...issuers].map(pemOf).join('\n');
  await using server = createServer({ cert, key: shown.client.certificate.key }, (_request, response) => {
    hasArrived = true;
    response.end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const transport = new TlsTransport(`https://127.0.0.1:${(server.address() as AddressInfo).port}`, { ...options, env: {} });
  const failure = await transport.request({ method: 'GET', path: '/1.0', headers: {} }).then(() => '', messageOf);
  transport.close();
  server.closeAllConnections();
  expect(hasArrived).toBe(failure === '');
  return failure;
}

test('with a CA, the stored certificate and a renewed one of its name are accepted', async () => {
  const renewed = await authority.issue('server', { usage: SERVER_USAGE });
  expect([await refusalOf(stored, withCa()), await refusalOf(renewed, withCa())]).toEqual(['', '']);
  expect(await refusalOf(renewed, { serverCertificate: pemOf(stored) })).toContain('unknown authority');
});

test('a certificate of the CA for a client, or for a different name, is refused', async () => {
  expect(await refusalOf(await authority.issue('server'), withCa())).toContain('certificate is not for a TLS server');
  expect(await refusalOf(await authority.issue('wiki', { usage: SERVER_USAGE }), withCa())).toContain('not valid for 127.0.0.1 or server');
});

test('a certificate that the holder of an ordinary one has signed is refused', async () => {
  const keys = await newKeys();
  const colleague = await authority.issue('colleague', { keys });
  const homemade = await TestAuthority.ofHolder(colleague, keys).issue('server', { usage: SERVER_USAGE });
  expect(await refusalOf(homemade, withCa(), colleague)).toContain('unknown authority');
});

test('an expired certificate is refused, also if it is pinned', async () => {
  const expired = await authority.issue('server', { usage: SERVER_USAGE, endsMs: Date.now() - 1000 });
  for (const options of [withCa(), { serverCertificate: pemOf(expired) }])
    expect(await refusalOf(expired, options)).toContain('certificate has expired on');
});

test('a refused server is refused again, also where TLS 1.2 could resume the session', async () => {
  const { certificate: cert, key } = (await authority.issue('other', { usage: SERVER_USAGE })).client.certificate;
  await using server = createServer({ cert, key, maxVersion: 'TLSv1.2' }, (_request, response) => void response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const options = { serverCertificate: pemOf(stored), env: { INCUS_INSECURE_TLS: 'true' } };
  const transport = new TlsTransport(`https://127.0.0.1:${(server.address() as AddressInfo).port}`, options);
  for (let attempt = 0; attempt < 3; attempt++)
    await expect(transport.request({ method: 'GET', path: '/1.0', headers: {} })).rejects.toThrow('unknown authority');
  transport.close();
});
