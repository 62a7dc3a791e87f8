/** Buckets on real pools, with real S3 clients. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { hasBackupServers } from '../fixtures/backup-servers.js';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';
import { hasS3cmd, S3Programs } from '../fixtures/s3-programs.js';
import { testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

const MIB = 1024 ** 2;
const TIME_LIMIT_MS = 240_000;

let [daemon, port, home] = [undefined as unknown as TestDaemon, 0, ''];

const incus = (...args: string[]): string => daemon.ok(args, { client: 'ours' });
const keyOf = (pool: string, bucket: string): S3Credentials =>
  JSON.parse(incus('query', `/1.0/storage-pools/${pool}/buckets/${bucket}/keys/admin`)) as S3Credentials;
const volumeOf = (pool: string, bucket: string): string => join(daemon.dir, 'storage-pools', pool, 'buckets', `default_${bucket}`);
const sameTrees = (one: string, other: string): string => execFileSync('diff', ['-r', one, other], { cwd: home, encoding: 'utf8' });

function create(pool: string, bucket: string, ...config: string[]): { readonly s3: S3Client; readonly programs: S3Programs } {
  incus('storage', 'bucket', 'create', pool, bucket, ...config);
  const key = keyOf(pool, bucket);
  return { s3: new S3Client(port, key), programs: new S3Programs(home, `https://127.0.0.1:${port}`, join(daemon.dir, 'server.crt'), key) };
}

/** The sizes of the files below a bucket's directory, without the version of its format. */
const sizesBelow = (directory: string): number[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== 'formats.json')
    .map((entry) => statSync(join(entry.parentPath, entry.name), { throwIfNoEntry: false })?.size ?? 0);

beforeAll(async () => {
  home = mkdtempSync(join(tmpdir(), 'incus-ts-bucket-clients-'));
  mkdirSync(join(home, 'tree/deep/er'), { recursive: true });
  for (const name of ['plain', 'a b+c&d=e%20', 'größer ☃', 'deep/er/file', 'deep-er', "deep/it's <x>"])
    writeFileSync(join(home, 'tree', name), name);
  writeFileSync(join(home, 'tree/empty'), '');
  writeFileSync(join(home, 'tree/large'), randomBytes(12 * MIB));
  [daemon, port] = [await TestDaemon.start({ name: 'buckets' }), await freePort()];
  incus('config', 'set', `core.storage_buckets_address=127.0.0.1:${port}`);
  incus('storage', 'create', 'dir', 'dir');
}, TIME_LIMIT_MS);

afterAll(async () => {
  await daemon.discard();
  rmSync(home, { recursive: true });
});

testIf(hasS3cmd(), 'needs s3cmd')(
  's3cmd syncs a tree with a multipart upload, copies, signs a URL and deletes',
  () => {
    const { programs } = create('dir', 's3cmd');
    const sync = (): string => programs.s3cmd('sync', '--multipart-chunk-size-mb=5', 'tree/', 's3://s3cmd/');
    expect([sync(), sync()]).toEqual([expect.stringContaining('upload'), '']);
    programs.s3cmd('sync', 's3://s3cmd/', 'by-s3cmd/');
    expect(sameTrees('tree', 'by-s3cmd')).toBe('');
    programs.s3cmd('mv', 's3://s3cmd/plain', 's3://s3cmd/moved');
    const url = programs.s3cmd('signurl', 's3://s3cmd/moved', '+60').trim().replace('http:', 'https:');
    expect(execFileSync('curl', ['-s', '--noproxy', '*', '--cacert', join(daemon.dir, 'server.crt'), url], { encoding: 'utf8' })).toBe(
      'plain',
    );
    programs.s3cmd('del', '--recursive', '--force', 's3://s3cmd/');
    expect([programs.s3cmd('ls', 's3://s3cmd'), sizesBelow(volumeOf('dir', 's3cmd'))]).toEqual(['', []]);
  },
  TIME_LIMIT_MS,
);

testIf(hasBackupServers(), 'needs sshd and rclone')(
  'rclone syncs a tree, and lists more objects than one page holds',
  () => {
    const { programs } = create('dir', 'rclone');
    programs.rclone('sync', '--s3-upload-cutoff=5M', '--s3-chunk-size=5M', 'tree', ':s3:rclone/tree');
    programs.rclone('copy', '--s3-copy-cutoff=5M', ':s3:rclone/tree', ':s3:rclone/copy');
    programs.rclone('copy', ':s3:rclone/copy', 'by-rclone');
    expect(sameTrees('tree', 'by-rclone')).toBe('');
    mkdirSync(join(home, 'many'));
    const names = Array.from({ length: 1100 }, (_, index) => `file-${index}`).sort();
    for (const name of names) writeFileSync(join(home, 'many', name), name);
    programs.rclone('copy', '--transfers=16', 'many', ':s3:rclone/many');
    for (const version of [1, 2])
      expect(programs.rclone('lsf', `--s3-list-version=${version}`, ':s3:rclone/many').trim().split('\n')).toEqual(names);
  },
  TIME_LIMIT_MS,
);

test(
  'a bucket holds a backup repository of the server, which restic reads',
  () => {
    const { s3, programs } = create('dir', 'backups');
    writeFileSync(join(home, 'password'), 'secret');
    writeFileSync(join(home, 'secrets'), `AWS_ACCESS_KEY_ID=${s3.key['access-key']}\nAWS_SECRET_ACCESS_KEY=${s3.key['secret-key']}\n`);
    const files = ['--password-file', join(home, 'password'), '--secrets-file', join(home, 'secrets')];
    const authority = `tls.ca=${readFileSync(join(daemon.dir, 'server.crt'), 'utf8')}`;
    incus('backup', 'repository', 'create', 'own', `s3:https://127.0.0.1:${port}/backups`, authority, ...files);
    incus('storage', 'volume', 'create', 'dir', 'data');
    const volumes = join(daemon.dir, 'storage-pools/dir/custom');
    execFileSync('cp', ['-r', join(home, 'tree'), join(volumes, 'default_data')]);
    incus('backup', 'create', 'own', '--volume', 'dir/data');
    incus('backup', 'restore', 'own', '--volume', 'dir/data', 'again');
    expect(sameTrees('tree', join(volumes, 'default_again/tree'))).toBe('');
    expect(programs.restic('backups', 'check', '--read-data')).toContain('no errors were found');
  },
  TIME_LIMIT_MS,
);

test(
  'a kill during an upload keeps the old object and the finished parts, and frees the rest',
  async () => {
    const { s3 } = create('dir', 'killed', 'size=8MiB');
    await s3.ask('PUT', '/killed/object', 'old');
    const [id = ''] = (await s3.ask('POST', '/killed/parts?uploads')).all('UploadId');
    const { etag } = (await s3.ask('PUT', `/killed/parts?partNumber=1&uploadId=${id}`, 'part')).headers;
    const { sent, answer } = s3.begin('PUT', '/killed/object', { 'content-length': String(6 * MIB) });
    const outcome = answer.catch(() => 'broken');
    sent.write(Buffer.alloc(5 * MIB));
    await until(() => Math.max(...sizesBelow(volumeOf('dir', 'killed'))) > 4 * MIB, 30_000, 'the upload to reach the disk');
    await daemon.crash();
    expect(await outcome).toBe('broken');
    await daemon.launch();
    expect(String((await s3.ask('GET', '/killed/object')).body)).toBe('old');
    expect((await s3.ask('PUT', '/killed/other', Buffer.alloc(6 * MIB))).code).toBe('');
    const parts = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part></CompleteMultipartUpload>`;
    expect((await s3.ask('POST', `/killed/parts?uploadId=${id}`, parts)).code).toBe('');
    expect((await s3.ask('GET', '/killed')).all('Key')).toEqual(['object', 'other', 'parts']);
    expect(sizesBelow(volumeOf('dir', 'killed')).filter((size) => size > MIB)).toEqual([6 * MIB]);
  },
  TIME_LIMIT_MS,
);

test(
  'an object of 1 GiB passes in both directions with little memory',
  async () => {
    const { s3 } = create('dir', 'large');
    await s3.ask('HEAD', '/large');
    const children = readFileSync(`/proc/${daemon.pid}/task/${daemon.pid}/children`, 'utf8').trim().split(' ');
    const server = children.find((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('incusd-s3'));
    const peak = (): number => Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${server}/status`, 'utf8'))?.[1]) * 1024;
    const [before, block] = [peak(), randomBytes(MIB)];
    const { sent, answer } = s3.begin('PUT', '/large/object', { 'content-length': String(1024 * MIB) });
    for (let count = 0; count < 1024; count++) await new Promise((resolve) => sent.write(block, resolve));
    sent.end();
    expect((await answer).code).toBe('');
    expect((await s3.ask('GET', '/large/object')).body.length).toBe(1024 * MIB);
    expect(peak() - before).toBeLessThan(200 * MIB);
    incus('storage', 'bucket', 'delete', 'dir', 'large');
  },
  TIME_LIMIT_MS,
);

describe.each(whyNoBtrfs() === undefined ? ['dir', 'btrfs'] : ['dir'])('on %s', (driver) => {
  const pool = `${driver}2`;
  beforeAll(() => void incus('storage', 'create', pool, driver, ...(driver === 'dir' ? [] : ['size=256MiB'])), TIME_LIMIT_MS);
  afterAll(() => {
    daemon.incus(['storage', 'bucket', 'delete', pool, 'sized']);
    incus('storage', 'delete', pool);
  }, TIME_LIMIT_MS);

  test(
    'a full bucket refuses writes until an object is deleted or the size grows, and survives a backup and a recovery',
    async () => {
      const { s3 } = create(pool, 'sized', 'size=10MiB');
      const content = randomBytes(6 * MIB);
      const put = async (key: string): Promise<string> => (await s3.ask('PUT', `/sized/${key}`, content)).code;
      expect([await put('one'), await put('two')]).toEqual(['', 'QuotaExceeded']);
      await s3.ask('DELETE', '/sized/one');
      // The volume holds the object twice while it is joined, and while it is replaced.
      const [id = ''] = (await s3.ask('POST', '/sized/two?uploads')).all('UploadId');
      const { etag } = (await s3.ask('PUT', `/sized/two?partNumber=1&uploadId=${id}`, content)).headers;
      const parts = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part></CompleteMultipartUpload>`;
      expect([(await s3.ask('POST', `/sized/two?uploadId=${id}`, parts)).code, await put('two')]).toEqual(['', '']);
      incus('storage', 'bucket', 'set', pool, 'sized', 'size=20MiB');
      expect(await put('three')).toBe('');

      const file = join(home, `${pool}.tar.gz`);
      incus('storage', 'bucket', 'export', pool, 'sized', file);
      incus('storage', 'bucket', 'delete', pool, 'sized');
      incus('storage', 'bucket', 'import', pool, file);
      expect([(await s3.ask('GET', '/sized/two')).body.equals(content), incus('storage', 'bucket', 'get', pool, 'sized', 'size')]).toEqual([
        true,
        '20MiB\n',
      ]);

      incus('admin', 'sql', 'global', "DELETE FROM storage_buckets WHERE name = 'sized'");
      daemon.ok(['admin', 'recover'], { client: 'ours', input: 'no\nyes\nyes\n' });
      expect((await new S3Client(port, keyOf(pool, 'sized')).ask('GET', '/sized')).all('Key')).toEqual(['three', 'two']);
    },
    TIME_LIMIT_MS,
  );
});
