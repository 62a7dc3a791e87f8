/** The driver of the proxy for routes, without a daemon. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync } from 'node:fs';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { HaproxyProcess } from '@incus/drivers/haproxy/haproxy.process.js';
import { IngressProxy } from '@incus/drivers/haproxy/ingress/ingress-proxy.js';
import { listenersOf } from '@incus/drivers/haproxy/ingress/listeners.js';
import type { Target } from '@incus/drivers/haproxy/ingress/route-maps.js';
import { RouteClient } from '../fixtures/routed-app.js';
import { until } from '../fixtures/until.js';

const ADDRESS = '127.0.73.3';
const APP: Target = { kind: 'instance', address: ADDRESS, port: 3000 };
const client = new RouteClient(ADDRESS);
const CRASHED: Target = { ...APP, address: '127.0.73.4' };
const MEMBER: Target = { kind: 'member', address: ADDRESS, port: 443 };
const app = createServer({ maxHeaderSize: 65_536 }, ({ url, headers }, response) => {
  if (url === '/held') app.emit('held', response);
  else response.end(JSON.stringify({ name: 'app', ...(url === '/headers' && { headers }) }));
}).listen(APP.port, ADDRESS);
app.on('upgrade', ({ headers }, socket) => {
  const accept = hash('sha1', `${headers['sec-websocket-key']}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, 'base64');
  socket.write(`HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`);
  socket.on('error', () => socket.destroy()).pipe(socket);
});
const haproxy = new HaproxyProcess(mkdtempSync(join(tmpdir(), 'ingress-')));
const proxy = new IngressProxy(haproxy, () => undefined);
afterAll(() => haproxy.remove().finally(() => app.close()));

interface ProxiedCertificate {
  readonly pem: string;
  readonly hosts: readonly string[];
}

const certified = new Set<string>();

function certificateFor(host: string): ProxiedCertificate & { readonly ca: string } {
  const { certificate, key } = selfSignedCertificate({ commonName: host, usage: 'both', dnsNames: [host, 'b.lan'], curve: 'prime256v1' });
  return { pem: certificate + key, hosts: [host], ca: certificate };
}

const [relay, first, renewed] = [certificateFor('_relay'), certificateFor('a.lan'), certificateFor('a.lan')];

function converge(certificates: readonly ProxiedCertificate[], targets = [APP], httpPort = 80): Promise<void> {
  const route = { id: 'a1', name: 'a.lan', projectId: 1, targets, waitsUntilMs: Date.now() + 60_000, lastResort: undefined };
  const settings = { addresses: [ADDRESS], floatingAddress: undefined, httpPort, httpsPort: 443 };
  const wanted = {
    listeners: listenersOf(settings, ''),
    settings,
    members: [],
    relay: { own: relay.pem, trusted: [relay.ca] },
    thumbprint: 'print',
  };
  proxy.setRoutes('a.lan', [route]);
  for (const host of certificates.flatMap(({ hosts }) => hosts)) certified.add(host);
  for (const host of certified) proxy.setCertificate(host, certificates.find(({ hosts }) => hosts.includes(host))?.pem);
  return until(() => proxy.converge(wanted), 5_000, 'all certificates');
}

/** Sends the requests on one connection. @returns Their statuses. */
async function overHttp2(requests: readonly OutgoingHttpHeaders[]): Promise<unknown[]> {
  const session = connect(`https://${ADDRESS}`, { servername: 'a.lan', rejectUnauthorized: false });
  await once(session, 'remoteSettings');
  const statuses = requests.map(async (headers) => {
    const [answer] = (await once(session.request({ ':authority': 'a.lan', ...headers }), 'response')) as [IncomingHttpHeaders];
    return answer[':status'];
  });
  return Promise.all(statuses).finally(() => session.destroy());
}

test('an unusable certificate harms no other, at the start or later, and each serves only its hosts', async () => {
  for (const [usable, host] of [[first, 'early.lan'] as const, [renewed, 'late.lan'] as const]) {
    await converge([{ pem: first.ca, hosts: [host] }, usable]);
    expect(proxy.refusedHosts).toEqual([host]);
    expect(await client.fetch('a.lan', { ca: usable.ca, rejectUnauthorized: true })).toEqual({ status: 200, name: 'app' });
    expect(await client.fetch('b.lan')).toMatchObject({ status: 0 });
  }
  expect(readdirSync(haproxy.directory).filter((name) => /^\w{32}\.pem$/.test(name))).toHaveLength(1);
});

test('a proxy of a different version, which lacks a map, gets the present configuration', async () => {
  const config = await haproxy.read('loaded.cfg');
  const former = config!.replaceAll('direct.map', 'former.map');
  await haproxy.write(Object.entries({ 'former.map': '', 'haproxy.cfg': former, 'loaded.cfg': former }));
  await haproxy.load();
  await converge([renewed]);
  expect(await haproxy.read('loaded.cfg')).toBe(config);
  expect(await client.fetch('a.lan')).toMatchObject({ name: 'app' });
});

test('a challenge is answered for every host', async () => {
  const [response] = (await once(get({ host: ADDRESS, path: '/.well-known/acme-challenge/to-ken', agent: false }), 'response')) as [
    IncomingMessage,
  ];
  expect((await response.toArray()).join('')).toBe('to-ken.print');
});

test('a request that members relay in a circle ends', async () => {
  await converge([renewed], [MEMBER]);
  expect(await client.fetch('a.lan')).toEqual({ status: 503, error: 'The service is not available.\n' });
});

test('an upload that waits in an old worker gets the target that appears after a reload', async () => {
  await converge([renewed], []);
  const answer = client.fetch('a.lan', { method: 'POST' }, Buffer.alloc(1000));
  await until(async () => (await proxy.counters()).get('a1')?.['conn_cur'] === 1, 2_000, 'the request to wait');
  await converge([renewed], [], 81);
  await converge([renewed], [APP], 81);
  expect(await answer).toEqual({ status: 200, name: 'app' });
});

test.each([
  ['A.lan.:443', 200],
  ['a.lan:1@b.lan', 400],
  ['a.lan/b', 400],
])('the Host header %s gives a status in the %ds', async (host, expected) => {
  const { status } = await client.fetch('a.lan', { headers: { host } });
  expect(status - (status % 100)).toBe(expected);
});

test.each(['a.lan', 'a.lan:443'])('an open request for %s counts for a drain', async (host) => {
  const answer = client.fetch('a.lan/held', { headers: { host } });
  const [response] = (await once(app, 'held')) as [ServerResponse];
  expect(await proxy.hasRequests([APP])).toBe(true);
  response.end('{}');
  await answer;
  await until(async () => !(await proxy.hasRequests([APP])), 1_000, 'the request to end');
});

test('HTTP/2 carries websockets and 150 cookies of 24 kB, but no plain tunnel', async () => {
  const websocket = { ':method': 'CONNECT', ':protocol': 'websocket', ':path': '/', 'sec-websocket-version': '13' };
  const cookie = Array.from({ length: 150 }, (_, at) => `c${at}=${'x'.repeat(155)}`);
  expect(await overHttp2([websocket, { Cookie: cookie }, { ':method': 'CONNECT', ':authority': 'a.lan:443' }])).toEqual([200, 200, 404]);
});

test.each<[string, Target]>([
  ['instance', CRASHED],
  ['instance with IPv6', { ...APP, address: '::1' }],
  ['member', { ...MEMBER, address: CRASHED.address }],
])('requests for a crashed %s go to its sibling', async (_, crashed) => {
  await converge([renewed], [crashed, APP], 81);
  for (let sent = 0; sent < 16; sent++) {
    const options = { method: 'POST', localAddress: '127.0.0.9', signal: AbortSignal.timeout(5_000) };
    const { status, headers } = await client.fetch('a.lan/headers', options, Buffer.alloc(1000));
    expect([status, headers?.['x-forwarded-for'], headers?.['x-forwarded-relay'] ?? '1']).toEqual([200, '127.0.0.9', '1']);
  }
});

test('1,000 requests of a route can wait, and a further one is refused', async () => {
  await converge([renewed], [], 81);
  const waiting = Array.from({ length: 10 }, () => overHttp2(Array.from({ length: 100 }, () => ({}))));
  await until(async () => (await proxy.counters()).get('a1')?.['conn_cur'] === 1000, 2_000, 'the requests to wait');
  expect(await client.fetch('a.lan')).toMatchObject({ status: 503 });
  await converge([renewed], [APP], 81);
  expect(new Set((await Promise.all(waiting)).flat())).toEqual(new Set([200]));
});
