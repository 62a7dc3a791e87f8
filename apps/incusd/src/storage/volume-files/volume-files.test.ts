import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Event, EventLifecycle } from '@incus/api/server/event.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';

const BASE = '/1.0/storage-pools/pool/volumes/custom';
const files = (volume: string, path: string): string => `${BASE}/${volume}/files?path=${path}`;

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('POST', BASE, { name: 'v1' });
  expect(await slice.outcome(await slice.ask('POST', `${BASE}/v1/snapshots`, { name: 's1' }))).toBe('');
});
afterAll(() => slice.dispose());

test('files of a volume can be written, read and removed, with lifecycle events', async () => {
  const told: string[] = [];
  const tell = ({ metadata }: Event): unknown => told.push((metadata as EventLifecycle).action);
  slice.get<EventHub>(EventHubOf.token as never).subscribe({ types: new Set(['lifecycle']), project: 'default', deliver: tell });
  expect((await slice.ask('POST', files('v1', '/a'), Buffer.from('content'), { 'x-incus-mode': '0600' })).status).toBe(200);
  expect(await slice.ok('GET', files('v1', '/'))).toEqual(['a']);
  expect((await slice.ask('DELETE', files('v1', 'a'))).status).toBe(200);
  expect((await slice.ask('GET', files('v1', '/a'))).status).toBe(404);
  expect(told).toEqual(['storage-volume-file-pushed', 'storage-volume-file-retrieved', 'storage-volume-file-deleted']);
});

test('X-Incus-force deletes a tree, and follows no link', async () => {
  const make = (type: string, path: string, content = ''): Promise<unknown> =>
    slice.ask('POST', files('v1', path), Buffer.from(content), { 'x-incus-type': type });
  const force = async (path: string): Promise<number> =>
    (await slice.ask('DELETE', files('v1', path), undefined, { 'x-incus-force': 'true' })).status;
  for (const directory of ['/kept', '/tree', '/tree/inner']) await make('directory', directory);
  for (const file of ['/kept/file', '/tree/inner/file']) await make('file', file);
  for (const link of ['/tree/inner/link', '/link']) await make('symlink', link, '/kept');
  expect((await slice.ask('DELETE', files('v1', '/tree'))).status).toBe(500);
  const statuses: number[] = [];
  for (const path of ['/', '/link/.', '/tree/..', '/nope', '/link/', '/tree']) statuses.push(await force(path));
  expect(statuses).toEqual([400, 400, 400, 404, 200, 200]);
  expect(await slice.ok('GET', files('v1', '/'))).toEqual(['kept']);
  expect(await slice.ok('GET', files('v1', '/kept'))).toEqual(['file']);
});

test('snapshots are read-only', async () => {
  expect(await slice.ok('GET', files('v1%2Fs1', '/'))).toEqual([]);
  for (const method of ['POST', 'DELETE'] as const)
    expect(await slice.ask(method, files('v1%2Fs1', '/a'), Buffer.from(''))).toMatchObject({
      status: 403,
      error: 'Files in snapshots cannot be changed',
    });
});

test.each([
  ['v1%2Fnope', 404, 'Storage pool volume not found'],
  ['nope', 404, 'Storage pool volume not found'],
  ['disk', 400, 'Custom volumes of content type "block" have no files'],
  ['../container/v1', 400, 'Invalid storage volume type "container"'],
])('%s has no files', async (volume, status, error) => {
  if (volume === 'disk') await slice.ok('POST', BASE, { name: 'disk', content_type: 'block', config: { size: '1MiB' } });
  expect(await slice.ask('GET', files(volume, '/').replace('custom/../', ''))).toMatchObject({ status, error });
});
