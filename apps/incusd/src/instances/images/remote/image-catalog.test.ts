import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { ImageCatalog } from '@incus/api/images/image-catalog.js';
import { StreamCatalog } from '@incus/api/images/stream-catalog.js';
import { imagesOf } from '@incus/api/images/stream-products.js';
import { offeredImages } from '@incus/drivers/documents/image-lists.js';
import { type Answer, DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { runnableImages } from './catalog-images.js';

const OWN = process.arch === 'arm64' ? { short: 'arm64', name: 'aarch64' } : { short: 'amd64', name: 'x86_64' };

const item = (ftype: string, size: number, more: object = {}): object => ({ ftype, size, path: ftype, sha256: 'a'.repeat(64), ...more });
const version = (size: number): object => {
  const hashes = { combined_squashfs_sha256: 'b'.repeat(64), 'combined_disk-kvm-img_sha256': 'c'.repeat(64) };
  return { items: { meta: item('incus.tar.xz', 1, hashes), root: item('squashfs', size), disk: item('disk-kvm.img', 10 * size) } };
};
const product = (arch: string): object => ({
  ...{ aliases: 'debian/bookworm/default,debian/12/default,debian/bookworm,debian/12', arch },
  ...{ os: 'Debian', release: 'bookworm', variant: 'default', versions: { '20250101': version(50), '20250102': version(100) } },
});
const productsFor = (...architectures: readonly string[]): Record<string, unknown> => ({
  products: Object.fromEntries(architectures.map((arch) => [arch, product(arch)])),
});
const DOCUMENTS: Readonly<Record<string, object>> = {
  'index.json': { index: { images: { datatype: 'image-downloads', path: 'images.json', products: ['debian'] } } },
  'images.json': productsFor(OWN.short, 's390x'),
};

const asked: string[] = [];
let failure: 'none' | 'error' | 'silence' = 'none';
/** Has the same images below every path. */
const web = createServer(({ url = '' }, response) => {
  asked.push(url);
  if (failure === 'error') response.writeHead(502).end();
  if (failure === 'none') response.end(JSON.stringify(DOCUMENTS[url.slice(url.lastIndexOf('/') + 1)]));
});
let slice: DaemonSlice;
let origin: string;

beforeAll(async () => {
  await once(web.listen(0, '127.0.0.1'), 'listening');
  origin = `http://127.0.0.1:${(web.address() as AddressInfo).port}`;
  slice = await DaemonSlice.start();
  await slice.ok('PATCH', '/1.0', { config: { 'images.catalog_server': origin } });
});
afterAll(async () => {
  await slice.dispose();
  web.closeAllConnections();
  web.close();
});

const list = (server = '', project = 'default'): Promise<Answer> =>
  slice.ask('GET', `/1.0/x-image-catalog?${new URLSearchParams({ project, server })}`);

test('the catalog has the newest images that this server runs, and is downloaded once', async () => {
  const debian = { alias: 'debian/12', os: 'Debian', release: 'bookworm', variant: 'default', architecture: OWN.name };
  const images = [
    { ...debian, type: 'container', size: 101 },
    { ...debian, type: 'virtual-machine', size: 1001 },
  ];
  for (const { metadata } of [...(await Promise.all([list(), list()])), await list()])
    expect<ImageCatalog>(metadata).toEqual({ server: origin, images });
  expect(asked).toEqual(['/streams/v1/index.json', '/images.json']);
});

test.each([
  [['x86_64'], ['container debian/12', 'container debian/12/i386', 'virtual-machine debian/12']],
  [
    ['aarch64', 's390x'],
    ['container debian/12/arm64', 'virtual-machine debian/12/arm64'],
  ],
  [
    ['x86_64', 's390x'],
    ['container debian/12/amd64', 'container debian/12/i386', 'virtual-machine debian/12/amd64'],
  ],
])('on servers of %j, each alias selects the listed architecture', (hosts, expected) => {
  const catalog = new StreamCatalog(imagesOf(productsFor('amd64', 'i386', 'arm64')), 'x86_64');
  const images = runnableImages(offeredImages(catalog.images()), new Set(hosts));
  expect(images.map(({ type, alias }) => `${type} ${alias}`).toSorted()).toEqual(expected);
});

test('a restricted project gets only its own servers, even if a different one is cached', async () => {
  const config = { restricted: 'true', 'restricted.images.servers': '127.0.0.1:1' };
  await slice.ok('POST', '/1.0/projects', { name: 'shop', config });
  asked.length = 0;
  for (const server of ['', `${origin}/other`])
    expect(await list(server, 'shop')).toMatchObject({ status: 403, error: expect.stringContaining("isn't allowed in this project") });
  expect(asked).toEqual([]);
  await slice.ok('PATCH', '/1.0/projects/shop', { config: { ...config, 'restricted.images.servers': new URL(origin).host } });
  expect((await list('', 'shop')).status).toBe(200);
});

test('a failure names the server and is not cached', async () => {
  failure = 'error';
  const error = expect.stringMatching(/^Cannot list the images of "127.0.0.1:\d+": .*502/);
  expect(await list(`${origin}/flaky`)).toMatchObject({ status: 503, error });
  failure = 'none';
  expect((await list(`${origin}/flaky`)).status).toBe(200);
});

test('a silent server is given up at the time limit', async () => {
  failure = 'silence';
  const limit = new AbortController();
  const timeout = jest.spyOn(AbortSignal, 'timeout').mockReturnValueOnce(limit.signal);
  web.once('request', () => limit.abort());
  expect(await list(`${origin}/silent`)).toMatchObject({ status: 503, error: expect.stringContaining('no complete answer within 10 s') });
  timeout.mockRestore();
  failure = 'none';
});

test('the cache forgets the oldest of many servers', async () => {
  for (let number = 0; number <= 8; number++) await list(`${origin}/${number}`);
  asked.length = 0;
  await list(`${origin}/8`);
  await list(`${origin}/0`);
  expect(asked).toEqual(['/0/streams/v1/index.json', '/0/images.json']);
});

test.each(['images', 'file:///tmp', 'https://'])('"%s" is refused as a server', async (server) => {
  expect(await list(server)).toMatchObject({ status: 400, error: expect.stringContaining('Invalid image server') });
});

test('images.catalog_server cannot hold a password, because tenants see it', async () => {
  const config = { 'images.catalog_server': origin.replace('//', '//user:secret@') };
  expect((await slice.ask('PATCH', '/1.0', { config })).error).toContain('must not contain a user name or password');
});
