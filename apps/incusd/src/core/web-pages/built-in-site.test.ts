import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { askAsBrowser, type Page } from '../../../../../test/fixtures/browser-request.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { readSettings } from '../config/settings.js';

const FILES = {
  'apps/console/dist/private.txt': 'private',
  'apps/console/dist/site/index.html': 'console',
  'apps/console/dist/site/index.html.gz': 'console as gzip',
  'apps/console/dist/site/assets/app-1a2b.js': 'start()',
  'apps/console/dist/site/assets/app-1a2b.js.br': 'as br',
  'apps/console/dist/site/assets/app-1a2b.js.gz': 'as gzip',
  'apps/incusd/dist/manual/index.html': 'manual',
  'apps/incusd/dist/manual/storage.html': 'storage',
  'apps/incusd/dist/manual/decisions/index.html': 'decisions',
};
const PROTECTION = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
};
const PAGE = { ...PROTECTION, 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-cache' };

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const [name, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(slice.dir, name)), { recursive: true });
    writeFileSync(join(slice.dir, name), text);
  }
});
afterAll(() => slice.dispose());

const get = (path: string, headers: Readonly<Record<string, string>> = {}, method = 'GET'): Promise<Page> =>
  askAsBrowser(slice, path, headers, method);

test('without INCUS_UI, the daemon looks for the console in its own tree', () => {
  const folder = join(import.meta.dirname, '../../../../console/dist/site');
  expect(readSettings({}, { INCUS_UI: '' }).webInterface).toEqual({ folder, isBuiltIn: true });
});

test.each(['/', '/ui'])('%s leads a browser to the console', async (path) => {
  expect(await get(path)).toMatchObject({ status: 301, headers: { location: '/ui/' } });
});

test.each([
  '/ui/',
  '/ui/login',
  '/ui/instances/web.example.js?project=a.b',
  '/ui/instances/web/files/%2Fetc%2F..%2Fa%20b.html',
  '/ui/%2e%2e/private.txt',
  '/ui/a%00.js',
  '/ui/index.html.gz',
  `/ui/${'long'.repeat(2000)}.js`,
])('a route of the console gets its page (%#)', async (path) => {
  expect(await get(path)).toMatchObject({ status: 200, headers: PAGE, body: 'console' });
});

test('a page is sent again even if the browser has a newer one, as after a downgrade', async () => {
  expect((await get('/ui/', { 'if-modified-since': new Date(Date.now() + 60_000).toUTCString() })).body).toBe('console');
});

test.each([
  ['gzip, deflate, br, zstd', 'br', 'as br'],
  ['GZIP;q=0.5, br; q=0', 'gzip', 'as gzip'],
  ['identity', undefined, 'start()'],
])('for Accept-Encoding "%s", an asset comes as %s and may be kept', async (accepted, encoding, body) => {
  const headers = { ...PROTECTION, 'content-type': 'text/javascript; charset=utf-8', 'content-length': String(body.length) };
  const page = await get('/ui/assets/app-1a2b.js', { 'accept-encoding': accepted });
  expect(page).toMatchObject({ body, headers: { ...headers, 'cache-control': expect.stringContaining('immutable') } });
  expect([page.headers['content-encoding'], page.headers.vary]).toEqual([encoding, 'accept-encoding']);
  expect(await get('/ui/assets/app-1a2b.js', { 'accept-encoding': accepted }, 'HEAD')).toMatchObject({ headers, body: '' });
});

test('an encoding that the build did not write is skipped', async () => {
  expect((await get('/ui/login', { 'accept-encoding': 'br, gzip' })).body).toBe('console as gzip');
});

test.each(['/ui/assets/app-gone.js', '/ui/assets/', '/ui/assets/..%2f..%2fprivate.txt', '/documentation/gone.html'])(
  '%s is not found, and that is not cached',
  async (path) => {
    const { status, headers } = await get(path);
    expect([status, headers['cache-control']]).toEqual([404, undefined]);
  },
);

test.each([
  ['/documentation/', 'manual'],
  ['/documentation/storage.html', 'storage'],
  ['/documentation/decisions/', 'decisions'],
])('%s is a page of the manual', async (path, body) => {
  expect(await get(path)).toMatchObject({ status: 200, headers: PAGE, body });
});

describe("the API, which shares the console's origin", () => {
  const INERT = { 'x-content-type-options': 'nosniff', 'content-security-policy': expect.stringMatching(/default-src 'none'.*sandbox/) };
  const FILE = '/1.0/instances/c1/files?path=/page.html';

  beforeAll(async () => {
    await slice.addPool();
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } }))).toBe('');
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c1/backups', { name: 'b' }))).toBe('');
    await slice.ok('POST', FILE, Buffer.from('<p>page</p>'));
  });

  test.each([FILE, '/1.0/instances/c1/backups/b/export', '/1.0/instances/c1/console', '/1.0/instances/c1'])(
    'forbids a browser to run %s',
    async (path) => {
      expect(await get(path)).toMatchObject({ status: 200, headers: INERT });
      expect(await get(path, { 'user-agent': 'disguised', 'sec-fetch-dest': 'script' })).toMatchObject({ headers: INERT });
    },
  );

  test('sends other clients only the headers of Incus', async () => {
    const { headers } = await get(FILE, { 'user-agent': 'Incus 6.0' });
    expect(Object.keys(headers).filter((name) => name in INERT)).toEqual([]);
  });
});
