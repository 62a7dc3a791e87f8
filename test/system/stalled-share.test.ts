/** What a container can still do while one of its shares is silent. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { FROM_IMAGE, StallServer } from '../fixtures/stalls/stall-server.js';
import { freezingDisk, silentShare, type StallingDisk } from '../fixtures/stalls/stalling-disks.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

let disk: StallingDisk;
let share: StallingDisk;
let server: StallServer;

beforeAll(async () => {
  [disk, share] = [freezingDisk(), await silentShare()];
  server = new StallServer(await TestDaemon.start({ name: 'stalled-share' }), disk);
  const data = { type: 'disk', source: share.path, path: '/data', required: 'false', recursive: 'true' };
  await server.must('POST', '/1.0/profiles', { name: 'nas', devices: { data } });
  await server.launch('films', { profiles: ['default', 'nas'] });
  await server.must('POST', '/1.0/instances', { name: 'music', source: FROM_IMAGE, profiles: ['default', 'nas'] });
  share.stall();
}, 120_000);
afterAll(async () => {
  share.resume();
  await server.daemon.dispose();
  for (const one of [disk, share]) await one.dispose();
});

test('a scrape has its other figures, and marks the share', () => {
  const text = server.daemon.ok(['query', '/1.0/metrics']);
  expect(text).toContain('incus_network_receive_bytes_total{device="lo",name="films"');
  expect(text).toContain('incus_filesystem_silent{mountpoint="/data",name="films"');
  expect(server.daemon.ok(['query', '/1.0/metrics'])).toContain(`incus_disk_silent_seconds{kind="mount",disk="${share.path}"}`);
});

test('changes that do not concern the share succeed, and keep it mounted', async () => {
  await server.must('PATCH', '/1.0/profiles/nas', { config: { 'limits.processes': '500' } });
  await server.must('PATCH', '/1.0/instances/films', { devices: { more: { type: 'disk', source: disk.path, path: '/more' } } });
  for (const path of ['/data', '/more']) expect(await server.exec('films', 'grep', ` ${path} `, '/proc/mounts')).toBe(0);
});

test('an optional disk on it is not taken for missing', async () => {
  const { error } = await server.send('PUT', '/1.0/instances/music/state', { action: 'start' });
  expect(error).toContain(`The file system at "${share.path}" has not answered`);
  share.resume();
  const isStarted = async (): Promise<boolean> => !(await server.send('PUT', '/1.0/instances/music/state', { action: 'start' })).error;
  await until(isStarted, 30_000, 'the start', SLOW_POLL_MS);
  expect(await server.exec('music', 'grep', ' /data ', '/proc/mounts')).toBe(0);
}, 120_000);
