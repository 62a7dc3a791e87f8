/** The daemon stops and starts while a pool and a share are stalled. */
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
