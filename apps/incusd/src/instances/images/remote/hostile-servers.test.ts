import { once } from 'node:events';
import { createServer, request as httpRequest, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as tlsConnect } from 'node:tls';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { imageServerAllowed } from '@incus/api/projects/project-restrictions.js';
import { insertProject } from '@incus/db/repositories/projects/projects.repository.js';
import { ImagesSlice, sha256, unified } from '../../../../../../test/fixtures/images-slice.js';
import { lacks, testUnless } from '../../../../../../test/fixtures/skip.js';
import { StreamTree } from '../../../../../../test/fixtures/stream-server.js';
import { withProjectProxies } from '../../../core/config/outgoing-calls.js';

let slice: ImagesSlice;
let tree: StreamTree;
/** `core.proxy_*`, so that no test leaves the host. It records its requests and refuses them. */
let upstream: Server;
const reached: string[] = [];

beforeAll(async () => {
  [slice, tree] = await Promise.all([ImagesSlice.start(), StreamTree.start()]);
  upstream = createServer(({ url = '' }, response) => void (reached.push(new URL(url).host) && response.writeHead(503).end()));
  upstream.on('connect', ({ url = '' }: IncomingMessage, socket: Duplex) => reached.push(url) && socket.end('HTTP/1.1 503 No\r\n\r\n'));
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  const proxy = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`;
  const servers = `${new URL(tree.url).host},*.cdn.invalid`;
  await slice.store.transaction(async (tx) => {
    tx.run("INSERT INTO config (id, key, value) VALUES (1, 'core.proxy_http', ?), (2, 'core.proxy_https', ?)", proxy, proxy);
    const config = { 'features.images': 'true', restricted: 'true', 'restricted.images.servers': servers };
    await insertProject(tx, 'shop', { description: '', config });
  });
});
afterAll(async () => {
  upstream.close();
  await Promise.all([slice.stop(), tree.stop()]);
});
beforeEach(() => {
  reached.length = 0;
  tree.handler = () => false;
  tree.offer({ '20240101': { metadata: unified() } });
});

async function pull(protocol: string): Promise<string> {
  const source = { type: 'image', mode: 'pull', server: tree.url, certificate: tree.certificate, protocol, alias: 'busy' };
  return (await slice.outcome(await slice.send('POST', '/1.0/images?project=shop', { source }))).err;
}

const refusal = (host: string): string => `"${host}" isn't allowed in this project: add it to restricted.images.servers`;

test.each(['/streams/v1/index.json', '/streams/v1/images.json', '/images/'])('a redirect of %s must stay on the list', async (path) => {
  let host = 'inner.invalid';
  tree.handler = ({ url = '' }, response) =>
    url.startsWith(path) && (response.writeHead(302, { location: `https://${host}/` }).end(), true);
  expect(await pull('simplestreams')).toContain(refusal(host));
  expect(reached).toEqual([]);
  if (path !== '/images/') return;
  host = 'eu.cdn.invalid';
  expect(await pull('simplestreams')).toContain('proxy answered 503');
  expect(reached).toEqual([`${host}:443`]);
});

testUnless(lacks('skopeo')).each(['https', 'http'])('skopeo reaches a token server by %s only if it is on the list', async (scheme) => {
  let host = 'inner.invalid';
  tree.handler = (_, response) => (response.writeHead(401, { 'www-authenticate': `Bearer realm="${scheme}://${host}/token"` }).end(), true);
  expect(await pull('oci')).toContain(refusal(host));
  expect(reached).toEqual([]);
  host = 'auth.cdn.invalid';
  expect(await pull('oci')).toContain('503');
  expect(reached[0]).toBe(scheme === 'https' ? `${host}:443` : host);
});

test('the proxy of a child program needs its password, and carries a connection to an allowed server', async () => {
  await withProjectProxies(slice.store, 'shop', new URL(tree.url).host, async ({ https }) => {
    const { port, username, password } = new URL(https);
    const connect = async (login: string): Promise<[IncomingMessage, Duplex]> => {
      const headers = { 'proxy-authorization': `Basic ${btoa(login)}` };
      const call = httpRequest({ host: '127.0.0.1', port, method: 'CONNECT', path: new URL(tree.url).host, headers, agent: false });
      return (await once(call.end(), 'connect')) as [IncomingMessage, Duplex];
    };
    expect((await connect(`${username}:wrong`))[0].statusCode).toBe(407);
    const [, socket] = await connect(`${username}:${password}`);
    const secure = tlsConnect({ socket, rejectUnauthorized: false });
    await once(secure, 'secureConnect');
    expect(secure.getPeerX509Certificate()?.toString().trim()).toBe(tree.certificate.trim());
    secure.destroy();
  });
});

test.each([
  ['*.quay.io', 'cdn01.quay.io', true],
  ['*.quay.io', 'quay.io', false],
  ['*.quay.io', 'notquay.io', false],
  ['*.quay.io', 'cdn01.quay.io:22', false],
  ['Docker.io', 'registry-1.docker.io', true],
])('the entry %s and the host %s: %s', (entry, host, isAllowed) => {
  expect(imageServerAllowed({ restricted: 'true', 'restricted.images.servers': entry }, host)).toBe(isAllowed);
});

test('a long list is read in the thread for documents, and one with too many values is refused', async () => {
  const products = JSON.parse(tree.files.get('/streams/v1/images.json')!.toString()) as object;
  tree.put('streams/v1/images.json', Buffer.from(`{"notes": [${'0,'.repeat(1_500_000)}0]}`));
  expect(await pull('simplestreams')).toContain('more than 1500000 values');
  tree.put('streams/v1/images.json', { ...products, notes: 'x'.repeat(100_000) });
  expect(await pull('simplestreams')).toBe('');
  expect(slice.files()).toEqual([sha256(unified())]);
});

test.each([
  [`[${'{},'.repeat(50_000)}{}]`, 'more than 50000 values'],
  [' '.repeat(6 * 1024 * 1024), 'The reply is larger than'],
])('the reply of an Incus server is limited (%#)', async (body, error) => {
  tree.handler = (_, response) => (response.end(body), true);
  expect(await pull('incus')).toContain(error);
});
