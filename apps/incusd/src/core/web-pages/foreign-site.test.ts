import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { askAsBrowser, type Page } from '../../../../../test/fixtures/browser-request.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const INDEX = '<title>interface</title>';

const top = mkdtempSync(join(tmpdir(), 'incus-ts-pages-'));
const ui = join(top, 'ui');
let slice: DaemonSlice;
beforeAll(async () => {
  writeFileSync(join(top, 'private'), 'private');
  mkdirSync(join(ui, 'assets'), { recursive: true });
  writeFileSync(join(ui, 'assets', 'app.js'), 'start()');
  slice = await DaemonSlice.start(undefined, { INCUS_UI: ui, INCUS_DOCUMENTATION: join(top, 'nothing') });
});
afterAll(() => slice.dispose());
afterAll(() => rmSync(top, { recursive: true, force: true }));

const get = (path: string, headers: Readonly<Record<string, string>> = {}, method = 'GET'): Promise<Page> =>
  askAsBrowser(slice, path, headers, method);

test('a browser is led to the web interface as soon as there is one', async () => {
  expect(await get('/')).toMatchObject({ status: 200, body: expect.stringContaining('["/1.0"]') });
  expect((await get('/ui/')).status).toBe(404);
  writeFileSync(join(ui, 'index.html'), INDEX);
  expect(await get('/')).toMatchObject({ status: 301, headers: { location: '/ui/' } });
  expect(await get('/ui')).toMatchObject({ status: 301, headers: { location: '/ui/' } });
  expect(await get('/', { 'user-agent': 'Incus 6.0' })).toMatchObject({ status: 200, body: expect.stringContaining('["/1.0"]') });
  // A link on another site.
  expect(await get('/ui/', { 'sec-fetch-site': 'cross-site' })).toMatchObject({ status: 200, body: INDEX });
});

test.each([
  ['/ui/', 'text/html; charset=utf-8', INDEX],
  ['/ui/project/default/instances?filter=x', 'text/html; charset=utf-8', INDEX],
  ['/ui/assets/', 'text/html; charset=utf-8', INDEX],
  ['/ui/assets/app.js', 'text/javascript; charset=utf-8', 'start()'],
  ['/ui/%61ssets/app.js', 'text/javascript; charset=utf-8', 'start()'],
])('%s', async (path, type, body) => {
  const page = await get(path);
  expect(page).toMatchObject({ status: 200, headers: { 'content-type': type, 'cache-control': 'no-cache' }, body });
  expect(page.headers['content-security-policy']).toBeUndefined();
  expect(await get(path, {}, 'HEAD')).toMatchObject({ status: 200, headers: { 'content-length': String(body.length) }, body: '' });
  expect((await get(path, { 'if-modified-since': page.headers['last-modified'] ?? '' })).status).toBe(304);
});

test('a folder is asked for with a slash', async () => {
  expect(await get('/ui/assets')).toMatchObject({ status: 301, headers: { location: 'assets/' } });
});

test.each(['/ui/../private', '/ui/%2e%2e/private', '/ui/..%2fprivate', '/ui/assets/../../private', '/ui/a%00', '/documentation/'])(
  'nothing outside of the folder is served: %s',
  async (path) => {
    const page = await get(path);
    expect([page.status, page.body.includes('private')]).toEqual([404, false]);
  },
);
