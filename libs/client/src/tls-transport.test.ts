import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { createServer } from 'node:https';
import type { Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { syncEnvelope } from '@incus/api/values/envelope.js';
import { IncusClient } from './incus-client.js';
import { selfSignedCertificate } from './self-signed.js';
import { fetchServerCertificate } from './server-certificate.js';
import { TlsTransport } from './tls-transport.js';

const own = selfSignedCertificate({ commonName: 'root@host', usage: 'server', dnsNames: ['host'] });
const other = selfSignedCertificate({ commonName: 'root@other', usage: 'server', dnsNames: ['host'] });
const mine = selfSignedCertificate({ commonName: 'me', usage: 'client' });

let server: Server;
let url: string;
let requests: { authorizedBy: string; connection: number }[];

beforeAll(async () => {
  requests = [];
  const connections = new Map<unknown, number>();
  server = createServer({ key: own.key, cert: own.certificate, requestCert: true, rejectUnauthorized: false }, (request, response) => {
    const socket = request.socket as TLSSocket;
    if (!connections.has(socket)) connections.set(socket, connections.size);
    requests.push({ authorizedBy: String(socket.getPeerCertificate().subject?.CN), connection: connections.get(socket)! });
    response.end(JSON.stringify(syncEnvelope(['x'])));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterAll(async () => {
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
});

const clientWith = (serverCertificate?: string): IncusClient =>
  new IncusClient(new TlsTransport(url, { serverCertificate, clientCertificate: mine.certificate, clientKey: mine.key, env: {} }));

test('the pinned certificate is accepted, whatever its names, and ours is shown', async () => {
  const client = clientWith(own.certificate);
  for (let times = 0; times < 3; times++) expect((await client.get('/1.0/x')).value).toEqual(['x']);
  client.close();
  expect(requests.map(({ authorizedBy }) => authorizedBy)).toEqual(['me', 'me', 'me']);
  expect(new Set(requests.map(({ connection }) => connection)).size).toBe(1);
});

test('another certificate is refused before anything is sent', async () => {
  requests = [];
  const client = clientWith(other.certificate);
  for (let times = 0; times < 2; times++) {
    await expect(client.get('/1.0/x')).rejects.toThrow(
      `Get "${url}/1.0/x": tls: failed to verify certificate: x509: certificate signed by unknown authority`,
    );
  }
  await expect(client.websocket('/1.0/events')).rejects.toThrow('x509');
  client.close();
  expect(requests).toEqual([]);
});

test('without a pinned certificate the machine decides', async () => {
  requests = [];
  const client = clientWith();
  await expect(client.get('/1.0/x')).rejects.toThrow('self-signed certificate');
  client.close();
  expect(requests).toEqual([]);
});

test('a certificate can be looked at without being trusted', async () => {
  const { pem, fingerprint } = await fetchServerCertificate(url);
  expect(pem).toBe(own.certificate);
  expect(fingerprint).toMatch(/^[0-9a-f]{64}$/);
});
