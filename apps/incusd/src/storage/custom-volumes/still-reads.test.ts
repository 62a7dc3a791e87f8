import { execFileSync } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { Fault } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const INSTANCE = '/1.0/instances/db';
let slice: DaemonSlice;

async function done(method: 'POST' | 'PUT', path: string, body: object): Promise<string> {
  const answer = await slice.ask(method, path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}
const power = (action: string): Promise<string> => done('PUT', `${INSTANCE}/state`, { action, force: true });
const status = async (): Promise<string> => (await slice.ok<Instance>('GET', INSTANCE)).status;
const inPool = (...path: string[]): string => join(slice.dir, 'storage-pools/pool', ...path);
const exported = (owner: string, name: string): Promise<string> =>
  done('POST', `${owner}/backups`, { name, compression_algorithm: 'none' });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await done('POST', VOLUMES, { name: 'data' });
  const devices = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
  expect(await done('POST', '/1.0/instances', { name: 'db', source: { type: 'none' }, devices })).toBe('');
});
beforeEach(async () => void (await power('start')));
afterEach(async () => {
  jest.restoreAllMocks();
  expect(await status()).not.toBe('Frozen');
  expect(readdirSync(inPool()).filter((name) => name.startsWith('.capture'))).toEqual([]);
});
afterAll(() => slice.dispose());

test.each([
  [`${VOLUMES}/data`, 'custom/default_data', 'custom/pool/default_data', 'backup/volume'],
  [INSTANCE, 'containers/db/rootfs', 'instances/db', 'backup/container/rootfs'],
])('an export of %s has the files of the instant at which its writer was frozen', async (owner, directory, exports, inArchive) => {
  const { snapshots } = slice.pools;
  const capture = snapshots.captureByCopy!.bind(snapshots);
  writeFileSync(inPool(directory, 'count'), 'before');
  jest.spyOn(snapshots, 'captureByCopy').mockImplementation(async (...order) => {
    writeFileSync(inPool(directory, 'count'), await status());
    const captured = await capture(...order);
    writeFileSync(inPool(directory, 'count'), 'later');
    return captured;
  });
  expect(await exported(owner, 'busy')).toBe('');
  expect(execFileSync('tar', ['-xOf', join(slice.dir, 'backups', exports, 'busy'), `${inArchive}/count`]).toString()).toBe('Frozen');
});

test('an export fails with the way out if the pool has no room for the copy', async () => {
  jest.spyOn(slice.pools.snapshots, 'captureByCopy').mockRejectedValue(new Fault('internal', 'No space left on device'));
  expect(await exported(`${VOLUMES}/data`, 'full')).toMatch(/backups\.quiesce=false.*No space left/);
});

test('an export of an idle volume fails if a writer starts during it', async () => {
  await done('POST', `${VOLUMES}/data/snapshots`, { name: 's' });
  await power('stop');
  const { snapshots } = slice.pools;
  jest.spyOn(snapshots, 'activate').mockImplementation((pool, snapshot) => power('start').then(() => snapshots.path(pool, snapshot)));
  expect(await exported(`${VOLUMES}/data`, 'idle')).toContain('came into use');
});

test('a copy of a volume freezes its writer, also without a draft', async () => {
  const { volumes } = slice.pools;
  const copy = volumes.copy.bind(volumes);
  let statusDuringCopy = '';
  jest.spyOn(volumes, 'copy').mockImplementation(async (...order) => {
    statusDuringCopy = await status();
    await copy(...order);
  });
  expect(await done('POST', VOLUMES, { name: 'twin', source: { type: 'copy', name: 'data', pool: 'pool' } })).toBe('');
  expect(statusDuringCopy).toBe('Frozen');
});

test.each(['GET', 'POST', 'DELETE'] as const)('%s of a file on a disk of a stopped container is refused', async (method) => {
  await power('stop');
  expect((await slice.ask(method, `${INSTANCE}/files?path=/etc/../data/x`)).error).toContain(
    'is not mounted while instance "db" is stopped',
  );
  expect((await slice.ask(method, `${INSTANCE}/files?path=/database`)).error).not.toContain('is not mounted');
});
