/** A restart of the daemon and a copy, while their disks are stalled. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { FROM_IMAGE, SLOW_ROOT, StallServer } from '../fixtures/stalls/stall-server.js';
import { freezingDisk, silentShare, type StallingDisk } from '../fixtures/stalls/stalling-disks.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const VOLUMES = '/1.0/storage-pools/slow/volumes/custom';

let disk: StallingDisk;
let share: StallingDisk;
let server: StallServer;

beforeAll(async () => {
  [disk, share] = [freezingDisk(), await silentShare()];
  server = new StallServer(await TestDaemon.start({ name: 'stalled-restart' }), disk);
});
afterAll(async () => {
  for (const one of [disk, share]) one.resume();
  await server.daemon.dispose();
  for (const one of [disk, share]) await one.dispose();
});

const running = (): string[] => server.daemon.ok(['list', 'status=running', '-f', 'csv', '-c', 'n']).trim().split('\n');

test('it serves the rest, and catches up when the disks answer', async () => {
  const { daemon } = server;
  const kinds = { archive: SLOW_ROOT, media: { data: { type: 'disk', source: share.path, path: '/data' } }, web: {} };
  for (const [name, devices] of Object.entries(kinds)) {
    await server.launch(name, { devices });
    const config = { 'boot.autostart': 'true', 'boot.autostart.priority': name === 'web' ? '0' : '1' };
    await server.must('POST', '/1.0/instances', { name: `${name}-due`, source: FROM_IMAGE, devices, config });
  }
  await server.must('POST', VOLUMES, { name: 'exports' });
  daemon.ok(['config', 'set', 'storage.backups_volume=slow/exports']);
  await server.must('POST', '/1.0/instances/web/backups', { name: 'before' });

  await server.must('POST', VOLUMES, { name: 'kept' });
  for (const one of [disk, share]) one.stall();
  const interrupted = Promise.allSettled([
    server.send('POST', VOLUMES, { name: 'new' }),
    server.send('POST', `${VOLUMES}/kept`, { name: 'renamed' }),
  ]);
  await until(async () => (await server.findings()) !== '', 30_000, 'the stall to be noticed', SLOW_POLL_MS);
  await daemon.stop();
  await interrupted;
  await daemon.launch();

  await until(() => running().includes('web-due'), 30_000, 'the healthy instance to start', SLOW_POLL_MS);
  await server.launch('other');
  expect((await server.must<{ pid: number }>('GET', '/1.0/instances/archive/state')).pid).toBeGreaterThan(0);
  expect(running()).toEqual(['archive', 'media', 'other', 'web', 'web-due']);
  expect((await server.send('POST', VOLUMES, { name: 'late' })).error).toContain('Storage pool "slow" has not answered');

  for (const one of [disk, share]) one.resume();
  await until(() => running().length === 7, 30_000, 'the other instances to start', SLOW_POLL_MS);
  await server.must('GET', '/1.0/instances/web/backups/before/export');
  const listed = (await server.must<string[]>('GET', VOLUMES)).map((url) => url.split('/').at(-1));
  const stored = ['exports', 'kept', 'late', 'new', 'renamed'].filter((name) =>
    existsSync(join(disk.path, 'pool/custom', `default_${name}`)),
  );
  expect([listed, stored]).toEqual([
    ['exports', 'kept'],
    ['exports', 'kept'],
  ]);
}, 600_000);

test('a guest runs on when the target of its copy stalls, and that copy fails', async () => {
  await server.launch('source');
  expect(await server.exec('source', 'sh', '-c', 'mkdir /many && cd /many && seq 20000 | xargs touch')).toBe(0);
  const hasStatus = async (wanted: string) => (await server.must<{ status: string }>('GET', '/1.0/instances/source')).status === wanted;
  const copy = { name: 'copy', source: { type: 'copy', source: 'source' }, devices: SLOW_ROOT };
  const copied = server.send('POST', '/1.0/instances', copy);
  await until(() => hasStatus('Frozen'), 30_000, 'the copy to begin', 1);
  disk.stall();
  await until(() => hasStatus('Running'), 30_000, 'the guest to run again', SLOW_POLL_MS);
  disk.resume();
  expect((await copied).error).toMatch(/stalled during the copy|has not answered/);
  await server.must('POST', '/1.0/instances', copy);
}, 600_000);
