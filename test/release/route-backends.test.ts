/** Chromium, curl and a gRPC client, 80 ms away from the proxy, with real servers behind it. Each goes through both members. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createHash, createPublicKey, hash } from 'node:crypto';
import { promisify } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { chromium } from 'playwright-core';
import { WebSocketServer } from 'ws';
import type { Target } from '@incus/drivers/haproxy/ingress/route-maps.js';
import { tryRoute } from '@incus/drivers/haproxy/ingress/route-trial.js';
import { browserPath } from '../fixtures/console/browser.js';
import { farLink } from '../fixtures/far-link.js';
import { type BedRoute, ProxyBed, SITE_KEYS } from '../fixtures/proxy-bed.js';
import { until } from '../fixtures/until.js';
import { startWebServers, WEB_ADDRESS, WEB_KEYS, WEB_PORTS } from '../fixtures/web-servers.js';

jest.setTimeout(120_000);

const [home, other] = [new ProxyBed('127.0.74.3'), new ProxyBed('127.0.74.4')];
const NEAR = new Map([
  [home, '127.0.74.5'],
  [other, '127.0.74.6'],
]);
const at = (port: number): Target[] => [{ kind: 'instance', address: WEB_ADDRESS, port }];
const [APP_PORT, GRPC_PORT] = [3000, 3001];
const UPLOAD_BYTES = 24 * 1024 ** 2;
const salt = Buffer.from('salt');

const ROUTES: readonly BedRoute[] = [
  { name: 'app.site.test', targets: at(APP_PORT) },
  { name: 'push.site.test', targets: at(APP_PORT) },
  { name: 'nginx.site.test/wiki', targets: at(WEB_PORTS.nginx), stripsPath: true },
  { name: 'https.site.test', targets: at(WEB_PORTS.nginxTls), protocol: 'https' },
  { name: 'h2.site.test', targets: at(WEB_PORTS.nginxTls), protocol: 'h2' },
  { name: 'mail.site.test', targets: at(WEB_PORTS.nginxAfterProxyHeader), passthrough: { httpPort: WEB_PORTS.nginx, sendsProxy: true } },
  { name: 'apache.site.test', targets: at(WEB_PORTS.apache) },
  {
    name: 'apache.site.test/docs',
    targets: at(WEB_PORTS.apache),
    users: [{ name: 'ann', salt, digest: createHash('sha256').update('secret').update(salt).digest() }],
  },
  { name: 'h2c.site.test', targets: at(WEB_PORTS.apache), protocol: 'h2c' },
  { name: 'wrong-nginx.site.test', targets: at(WEB_PORTS.nginxTls) },
  { name: 'wrong-apache.site.test', targets: at(WEB_PORTS.apacheTls) },
  { name: 'grpc.site.test', targets: at(GRPC_PORT), protocol: 'h2c' },
];

const app = createServer((request, response) => {
  let bytes = 0;
  request.on('data', (chunk: Buffer) => (bytes += chunk.length));
  request.on('end', () => response.setHeader('content-type', 'text/html').end(String(bytes)));
});
const sockets = new WebSocketServer({ server: app }).on('connection', (socket) => socket.send('open'));

const same = (bytes: Buffer): Buffer => bytes;
const CODECS = { requestSerialize: same, requestDeserialize: same, responseSerialize: same, responseDeserialize: same };
const rpc = new grpc.Server();
const chat = (call: grpc.ServerDuplexStream<Buffer, Buffer>): void =>
  void call.on('data', (text: Buffer) => call.write(text)).on('end', () => call.end());
rpc.addService({ chat: { path: '/test/chat', requestStream: true, responseStream: true, ...CODECS } }, { chat });

const dir = mkdtempSync(join(tmpdir(), 'far-'));
let links: Server[] = [];
let stopWebServers = (): Promise<void> => Promise.resolve();

beforeAll(async () => {
  writeFileSync(join(dir, 'upload'), Buffer.alloc(UPLOAD_BYTES));
  await once(app.listen(APP_PORT, WEB_ADDRESS), 'listening');
  await promisify(rpc.bindAsync.bind(rpc))(`${WEB_ADDRESS}:${GRPC_PORT}`, grpc.ServerCredentials.createInsecure());
  stopWebServers = await startWebServers();
  await Promise.all([home.serve(ROUTES), other.serve(ROUTES.map((route) => ({ ...route, targets: [home.asMember] })))]);
  links = await Promise.all([...NEAR].flatMap(([bed, near]) => [80, 443].map((port) => farLink(near, bed.address, port))));
});

afterAll(async () => {
  await Promise.all([home.dispose(), other.dispose(), stopWebServers()]);
  rpc.forceShutdown();
  for (const server of [app, sockets, ...links]) server.close();
  rmSync(dir, { recursive: true });
});

test('idle connections from all addresses of one network leave room for other visitors', async () => {
  const held: Socket[] = [];
  const hold = (localAddress: string): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect({ host: home.address, port: 80, localAddress });
      held.push(
        socket
          .on('data', () => resolve(true))
          .on('error', () => resolve(false))
          .on('close', () => resolve(false)),
      );
      socket.write('GET / HTTP/1.1\r\nHost: app.site.test\r\n\r\n');
    });
  try {
    const round = (): Promise<boolean[]> => Promise.all(Array.from({ length: 250 }, (_, at) => hold(`127.9.${at}.1`)));
    await until(async () => (await round()).includes(false), 20_000, 'a connection to be refused', 0);
    expect(held.length).toBeGreaterThan(1_000);
    expect((await home.visit('https://app.site.test/')).status).toBe(200);
  } finally {
    for (const socket of held) socket.resetAndDestroy();
  }
});

describe.each([
  ['the member of the backend', home],
  ['a different member', other],
])('through %s', (_, bed) => {
  const near = NEAR.get(bed) ?? '';
  const curl = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)('curl', ['-ksS', '-m', '60', '--noproxy', '*', '--connect-to', `::${near}:`, ...args])).stdout;

  test('nginx gets each protocol and the name, and with passed TLS the address of the visitor', async () => {
    const seen = await Promise.all(['https', 'h2', 'mail'].map((name) => curl(`https://${name}.site.test/seen`)));
    expect(seen).toEqual(['HTTP/1.1 https.site.test ', 'HTTP/2.0 h2.site.test ', 'HTTP/1.1 mail.site.test 127.0.0.1']);
    expect(await curl('http://mail.site.test/docs/')).toContain('nginx');
  });

  test('nginx below a stripped path redirects within its route', async () => {
    expect(await curl('-L', '-w', '%{url_effective}', 'https://nginx.site.test/wiki/docs')).toBe(
      '<html><body>nginx</body></html>https://nginx.site.test/wiki/docs/',
    );
  });

  test('Apache takes HTTP/2 without TLS, but no upgrade to it, and no other spelling of its locked directory', async () => {
    expect(await curl('https://h2c.site.test/docs/')).toContain('apache');
    const statusOf = (...args: string[]): Promise<string> => curl('-o', join(dir, 'page'), '-w', '%{http_code}', '--path-as-is', ...args);
    const upgrade = ['--http1.1', '-H', 'Connection: Upgrade, HTTP2-Settings', '-H', 'Upgrade: h2c', '-H', 'HTTP2-Settings: AAMAAABk'];
    expect(await statusOf(...upgrade, 'https://apache.site.test/nothing')).toBe('404');
    for (const path of ['//docs/', '/%64ocs/', '/./docs/', '/x/../docs/'])
      expect(await statusOf(`https://apache.site.test${path}`)).toBe('400');
    expect(await statusOf('-u', 'ann:secret', 'https://apache.site.test/docs/')).toBe('200');
  });

  test.each(['nginx', 'apache'])('a trial notices that %s wants TLS', async (name) => {
    const entrance = bed.entranceFor(`wrong-${name}.site.test`);
    const result = await tryRoute(entrance, { host: `wrong-${name}.site.test`, path: '/', isPassthrough: false });
    expect(result).toEqual({ outcome: 'needs-tls', status: 400 });
  });

  test('gRPC streams in both directions, and an error keeps its code', async () => {
    const options = {
      'grpc.ssl_target_name_override': 'grpc.site.test',
      'grpc.default_authority': 'grpc.site.test',
      'grpc.enable_http_proxy': 0,
    };
    const client = new grpc.Client(`${near}:443`, grpc.credentials.createSsl(Buffer.from(SITE_KEYS.cert)), options);
    try {
      const call = client.makeBidiStreamRequest('/test/chat', same, same);
      for (const text of ['one', 'two']) {
        call.write(Buffer.from(text));
        expect(String(await once(call, 'data'))).toBe(text);
      }
      expect(await once(call.end().resume(), 'status')).toMatchObject([{ code: grpc.status.OK }]);
      const error = await new Promise((resolve) => client.makeUnaryRequest('/test/unknown', same, same, Buffer.alloc(0), resolve));
      expect(error).toMatchObject({ code: grpc.status.UNIMPLEMENTED });
    } finally {
      client.close();
    }
  });

  test.each(['--http1.1', '--http2'])('an upload with %s arrives whole', async (version) => {
    expect(await curl(version, '-T', join(dir, 'upload'), 'https://app.site.test/file')).toBe(String(UPLOAD_BYTES));
  });

  test('Chromium logs in, uploads, opens a websocket to a sibling, and reaches passed TLS beside a shared certificate', async () => {
    // It shares a connection only if it trusts the certificate.
    const pins = [SITE_KEYS, WEB_KEYS].map(({ key }) =>
      hash('sha256', createPublicKey(key).export({ type: 'spki', format: 'der' }), 'base64'),
    );
    const args = ['--disable-gpu', '--disable-quic', '--no-proxy-server', `--ignore-certificate-errors-spki-list=${pins.join()}`];
    const browser = await chromium.launch({
      executablePath: browserPath(),
      args: [...args, `--host-resolver-rules=MAP *.site.test ${near}, MAP * ~NOTFOUND`],
    });
    try {
      const page = await browser.newPage({ httpCredentials: { username: 'ann', password: 'secret' } });
      await page.goto('http://app.site.test/');
      expect(
        await page.evaluate(`fetch('/file', { method: 'PUT', body: new Uint8Array(${UPLOAD_BYTES}) }).then((answer) => answer.text())`),
      ).toBe(String(UPLOAD_BYTES));
      const greeting =
        "new Promise((end) => Object.assign(new WebSocket('wss://push.site.test/'), { onmessage: ({ data }) => end(data), onerror: () => end('shut') }))";
      expect(await page.evaluate(greeting)).toBe('open');
      const texts: string[] = [];
      for (const url of ['apache.site.test/docs/', 'mail.site.test/docs/', 'nginx.site.test/wiki/docs']) {
        await page.goto(`https://${url}`);
        texts.push(await page.innerText('body'));
      }
      expect(texts).toEqual(['apache', 'nginx', 'nginx']);
    } finally {
      await browser.close();
    }
  });
});
