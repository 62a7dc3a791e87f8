import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { conflict } from '@incus/base/fault.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const INSTANCES = '/1.0/instances';
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
type Request = Parameters<DaemonSlice['ask']>;

let slice: DaemonSlice;
/** The error of a request or of its operation; empty when it succeeded. */
async function outcome(...request: Request): Promise<string> {
  const answer = await slice.ask(...request);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'other', driver: 'dir' });
  const requests: Request[] = [
    ...['running', 'stopped', 'bare'].map((name): Request => ['POST', INSTANCES, { name, source: { type: 'none' } }]),
    ...['v', 'bare'].map((name): Request => ['POST', VOLUMES, { name }]),
    ...[`${INSTANCES}/running`, `${INSTANCES}/stopped`, `${VOLUMES}/v`].map((url): Request => ['POST', `${url}/snapshots`, { name: 's' }]),
    ['PUT', `${INSTANCES}/running/state`, { action: 'start' }],
  ];
  for (const request of requests) expect(await outcome(...request)).toBe('');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

const state = async (): Promise<unknown> => ({
  instances: await slice.ok('GET', `${INSTANCES}?recursion=1`),
  volumes: await slice.ok('GET', '/1.0/storage-pools/pool/volumes?recursion=1'),
  // `backup.yaml` is written in the background.
  files: readdirSync(join(slice.dir, 'storage-pools'), { recursive: true, encoding: 'utf8' })
    .filter((path) => !path.includes('backup.yaml'))
    .sort(),
  events: slice.actions(),
  notes: slice.local.journal.list(),
});

const refresh = { type: 'copy', refresh: true };
const CHANGES: readonly (readonly [string, string, string, Request])[] = [
  ['deleting an instance', 'delete', 'stopped', ['DELETE', `${INSTANCES}/stopped`]],
  ['deleting its snapshot', 'delete', 'stopped/s', ['DELETE', `${INSTANCES}/stopped/snapshots/s`]],
  ['restoring a running instance', 'restore', 'running/s', ['PUT', `${INSTANCES}/running`, { restore: 's' }]],
  ['rebuilding an instance', 'replace', 'bare', ['POST', `${INSTANCES}/bare/rebuild`, { source: { type: 'none' } }]],
  ['refreshing an instance', 'replace', 'stopped', ['POST', INSTANCES, { name: 'stopped', source: { ...refresh, source: 'bare' } }]],
  ['moving an instance', 'move', 'stopped', ['POST', `${INSTANCES}/stopped`, { migration: true, pool: 'other' }]],
  ['deleting a volume', 'delete', 'default_v', ['DELETE', `${VOLUMES}/v`]],
  ['deleting a volume snapshot', 'delete', 'default_v/s', ['DELETE', `${VOLUMES}/v/snapshots/s`]],
  ['refreshing a volume', 'replace', 'default_v', ['POST', VOLUMES, { name: 'v', source: { ...refresh, pool: 'pool', name: 'bare' } }]],
  ['moving a volume', 'move', 'default_v', ['POST', `${VOLUMES}/v`, { name: 'v', pool: 'other' }]],
];

test.each(CHANGES)('foreign objects refuse %s before rows or files change', async (_what, action, name, request) => {
  const driver: StorageDriver = slice.pools;
  const check = jest.spyOn(driver.volumes, 'checkForeignObjects');
  check.mockRejectedValue(conflict('It has a foreign snapshot'));
  const before = await state();
  expect(await outcome(...request)).toContain('It has a foreign snapshot');
  expect(await state()).toEqual(before);
  const [diskName, snapshot] = name.split('/');
  const storedSnapshots = new Set(diskName === 'bare' ? [] : ['s']);
  expect(check.mock.calls.map(([, ...asked]) => asked)).toEqual([
    [{ type: expect.any(String), diskName, snapshot }, expect.objectContaining({ action, storedSnapshots })],
  ]);
});
