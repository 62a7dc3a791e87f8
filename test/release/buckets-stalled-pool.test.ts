import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';
import { freezingDisk } from '../fixtures/stalls/stalling-disks.js';
import { until } from '../fixtures/until.js';

/** More than Node has threads. */
const UPLOADS = 20;

test('S3 serves other pools and restarts while a pool is stalled, and serves that one afterwards', async () => {
  const daemon = await TestDaemon.start({ name: 'stalled-buckets' });
  const port = await freePort();
  const disk = freezingDisk();
  const source = join(disk.path, 'pool');
  const create = (name: string, ...config: string[]): S3Client => {
    daemon.ok(['storage', 'create', name, 'dir', ...config]);
    daemon.ok(['storage', 'bucket', 'create', name, name]);
    return new S3Client(port, JSON.parse(daemon.ok(['query', `/1.0/storage-pools/${name}/buckets/${name}/keys/admin`])) as S3Credentials);
  };
  try {
    mkdirSync(source);
    daemon.ok(['config', 'set', `core.storage_buckets_address=127.0.0.1:${port}`]);
    const healthy = create('healthy');
    const slow = create('slow', `source=${source}`);
    const expectHealthy = async (text: string): Promise<void> => {
      expect((await healthy.ask('PUT', '/healthy/key', text)).code).toBe('');
      expect(String((await healthy.ask('GET', '/healthy/key')).body)).toBe(text);
    };
    expect((await slow.ask('PUT', '/slow/key', 'old')).code).toBe('');

    const uploads = Array.from({ length: UPLOADS }, () => slow.begin('PUT', '/slow/key', { 'content-length': '3' }));
    const ended = Promise.allSettled(uploads.map(({ answer }) => answer));
    for (const { sent } of uploads) sent.write('n');
    const staging = join(source, 'buckets/default_slow/.staging');
    await until(() => readdirSync(staging).length === UPLOADS, 60_000, 'the uploads to begin');
    disk.stall();
    for (const { sent } of uploads) sent.end('ew');
    await expectHealthy('beside stuck uploads');
    const isRefused = async (): Promise<boolean> => (await slow.ask('GET', '/slow/key')).body.includes('has not answered');
    await until(isRefused, 90_000, 'the stalled pool to refuse requests', 1_000);
    await expectHealthy('beside a closed lane');

    await daemon.stop();
    await ended;
    await daemon.launch();
    await expectHealthy('after a restart');
    expect((await slow.ask('GET', '/slow/key')).code).toBe('ServiceUnavailable');

    disk.resume();
    await until(async () => String((await slow.ask('GET', '/slow/key')).body) === 'old', 90_000, 'the old object', 500);
    expect(statSync(staging, { throwIfNoEntry: false })).toBeUndefined();
  } finally {
    disk.resume();
    await daemon.discard();
    await disk.dispose();
  }
}, 400_000);
