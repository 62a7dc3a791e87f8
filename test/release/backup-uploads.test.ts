/** Backups that a daemon uploads to a real S3 server. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { hasS3Server, S3Server } from '../fixtures/s3-server.js';
import { describeIf } from '../fixtures/skip.js';

const INSTANCE = '/1.0/instances/c';
const DATA = randomBytes(40 << 20);
let daemon: TestDaemon;
let s3: S3Server;

function upload(owner: string, path: string, more: object = {}): CommandResult {
  const target = { protocol: 's3', url: s3.url, bucket_name: s3.bucket, path, access_key: s3.accessKey, secret_key: s3.secretKey, ...more };
  return daemon.incus(['query', '--wait', '-X', 'POST', '-d', JSON.stringify({ target }), `${owner}/backups`]);
}

async function fetched(key: string): Promise<string> {
  const file = join(daemon.dir, 'fetched');
  writeFileSync(file, await s3.read(key));
  return file;
}

describeIf(hasS3Server(), 'needs Garage')('an upload to S3', () => {
  beforeAll(async () => {
    [daemon, s3] = await Promise.all([TestDaemon.start({ flags: ['--fake'], name: 'uploads' }), S3Server.start()]);
    for (const line of ['storage create p dir', 'create --empty c -s p', 'storage volume create p v user.a=b']) daemon.ok(line.split(' '));
    writeFileSync(join(daemon.dir, 'containers/c/rootfs/data'), DATA);
  });
  afterAll(() => Promise.all([daemon.dispose(), s3.dispose()]));

  test('of an instance, in several parts, can be imported', async () => {
    expect(upload(INSTANCE, 'daily/c ä+.tar.gz').status).toBe(0);
    daemon.ok(['import', await fetched('daily/c ä+.tar.gz'), 'd']);
    expect(readFileSync(join(daemon.dir, 'containers/d/rootfs/data')).equals(DATA)).toBe(true);
  });

  test('of a small volume can be imported', async () => {
    expect(upload('/1.0/storage-pools/p/volumes/custom/v', 'v.tar.gz').status).toBe(0);
    daemon.ok(['storage', 'volume', 'import', 'p', await fetched('v.tar.gz'), 'w']);
    expect(daemon.ok(['storage', 'volume', 'get', 'p', 'w', 'user.a'])).toBe('b\n');
  });

  test('fails with a wrong key or a full bucket, and leaves the old object and no parts', async () => {
    await s3.write('old', Buffer.from('old'));
    expect(upload(INSTANCE, 'old', { secret_key: 'wrong' }).stderr).toContain('HTTP 403: AccessDenied');
    await s3.limit(1000);
    expect(upload(INSTANCE, 'old').stderr).toContain('quota');
    expect([String(await s3.read('old')), await s3.unfinishedUploads()]).toEqual(['old', []]);
  });

  test('leaves its keys in no file of the server', () => {
    const { status, stdout } = spawnSync('grep', ['-rlF', '-D', 'skip', '-e', s3.accessKey, '-e', s3.secretKey, daemon.dir], {
      encoding: 'utf8',
    });
    expect([status, stdout]).toEqual([1, '']);
  });
});
