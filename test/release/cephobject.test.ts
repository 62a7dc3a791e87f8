/** Buckets in a real gateway of Ceph, with real S3 clients. */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import { hasBackupServers } from '../fixtures/backup-servers.js';
import { stockClient70, type TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { S3Client } from '../fixtures/s3-client.js';
import { hasS3cmd, S3Programs } from '../fixtures/s3-programs.js';
import { describeIf, testIf } from '../fixtures/skip.js';
import { SourceServer } from '../fixtures/source-server.js';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import { until } from '../fixtures/until.js';
import { hasGateway, TestGateway } from '../harness/ceph-gateway.js';

const MIB = 1024 ** 2;
const ROUTE = '/1.0/storage-pools/s3/buckets';
const { PATH } = process.env;
jest.setTimeout(300_000);

let gateway: TestGateway;
let cluster: FakeCluster;
let home: string;

/** Runs `incus storage bucket` on a member. */
const on = (member: number, ...args: string[]): string => cluster.member(member).ok(['storage', 'bucket', ...args], { client: 'ours' });
const bucket = (...args: string[]): string => on(1, ...args);
const keyOf = (name: string, key = 'admin'): StorageBucketKey =>
  JSON.parse(cluster.ok(1, 'query', `${ROUTE}/${name}/keys/${encodeURIComponent(key)}`)) as StorageBucketKey;
const clientOf = (name: string, key?: string): S3Client => new S3Client(gateway.port, keyOf(name, key));
const programsOf = (name: string): S3Programs => new S3Programs(home, gateway.endpoint, gateway.certificateFile, keyOf(name));
const differences = (one: string, other: string): string => {
  const { stdout, stderr } = spawnSync('diff', ['-r', one, other], { cwd: home, encoding: 'utf8' });
  return stdout + stderr;
};
const statusOf = async (s3: S3Client, ...request: Parameters<S3Client['ask']>): Promise<number> => (await s3.ask(...request)).status;
const backupsOn = ({ dir }: TestDaemon): string[] =>
  readdirSync(join(dir, 'backups'), { recursive: true, withFileTypes: true }).flatMap((entry) => (entry.isFile() ? [entry.name] : []));

async function foreignUser(uid: string): Promise<S3Client> {
  await gateway.admin('user', 'create', `--uid=${uid}`, `--display-name=${uid}`, `--access-key=${uid}-key`, '--secret=secret');
  return new S3Client(gateway.port, { 'access-key': `${uid}-key`, 'secret-key': 'secret' });
}

describeIf(hasGateway(), 'needs radosgw')('cephobject', () => {
  beforeAll(async () => {
    home = mkdtempSync(join(tmpdir(), 'incus-ts-cephobject-'));
    mkdirSync(join(home, 'tree/deep/er'), { recursive: true });
    for (const name of ['plain', 'a b+c&d=e%20', 'größer ☃', 'deep/er/file', "deep/it's <x>"])
      writeFileSync(join(home, 'tree', name), name);
    writeFileSync(join(home, 'tree/empty'), '');
    writeFileSync(join(home, 'tree/large'), randomBytes(20 * MIB));
    gateway = await TestGateway.start();
    // lxd-to-incus passes only PATH to the daemon.
    const real = execFileSync('sh', ['-c', 'command -v radosgw-admin'], { encoding: 'utf8' }).trim();
    const wrapper = `#!/bin/sh\nCEPH_CONF=${gateway.ceph.environment.CEPH_CONF} exec ${real} "$@"\n`;
    writeFileSync(join(home, 'radosgw-admin'), wrapper, { mode: 0o755 });
    process.env['PATH'] = `${home}:${PATH}`;
    cluster = await FakeCluster.startReal('cephobject', 2);
    cluster
      .member(1)
      .ok(['storage', 'create', 's3', 'cephobject', ...gateway.poolKeys, 'cephobject.bucket.name_prefix=p-'], { client: 'ours' });
  });

  afterAll(async () => {
    await cluster?.dispose();
    await gateway?.ceph.stop();
    process.env['PATH'] = PATH;
    rmSync(home, { recursive: true });
  });

  test('a bucket has the layout of Incus, belongs to no member, and works through each', async () => {
    bucket('create', 's3', 'photos', 'size=1MiB');
    on(2, 'key', 'create', 's3', 'photos', 'gallery', '--role=read-only');
    expect(JSON.parse(cluster.ok(2, 'query', `${ROUTE}/photos`))).toMatchObject({ location: '', s3_url: `${gateway.endpoint}/p-photos` });
    expect(await gateway.user('p-photos')).toMatchObject({
      max_buckets: -1,
      subusers: [
        { id: 'p-photos:admin', permissions: 'full-control' },
        { id: 'p-photos:gallery', permissions: 'read' },
      ],
      bucket_quota: { enabled: true, max_size: MIB },
    });
    const [admin, reader] = [clientOf('photos'), clientOf('photos', 'gallery')];
    expect([await statusOf(admin, 'PUT', '/p-photos/a', 'text'), await statusOf(admin, 'PUT', '/another')]).toEqual([200, 403]);
    expect([await statusOf(reader, 'GET', '/p-photos/a'), await statusOf(reader, 'PUT', '/p-photos/b', 'text')]).toEqual([200, 403]);
    expect((await admin.ask('PUT', '/p-photos/big', Buffer.alloc(2 * MIB))).code).toBe('QuotaExceeded');
    on(2, 'unset', 's3', 'photos', 'size');
    expect(await statusOf(admin, 'PUT', '/p-photos/big', Buffer.alloc(2 * MIB))).toBe(200);

    expect(cluster.refused(1, 'storage', 'set', 's3', 'cephobject.bucket.name_prefix=q-')).toContain('while the storage pool has buckets');
    expect(cluster.refused(1, 'storage', 'delete', 's3')).toContain('in use');
    on(2, 'delete', 's3', 'photos');
    expect([await gateway.names('user'), await gateway.names('bucket')]).toEqual([[], []]);
  });

  test('a changed or deleted key is refused, and a failed change keeps the key', async () => {
    const name = '-odd:name $1';
    const put = (change: Partial<StorageBucketKey>): string =>
      cluster.ok(
        2,
        'query',
        '-X',
        'PUT',
        '-d',
        JSON.stringify({ ...keyOf('keys', name), ...change }),
        `${ROUTE}/keys/keys/${encodeURIComponent(name)}`,
      );
    bucket('create', 's3', 'keys');
    bucket('key', 'create', '--role=read-only', '--access-key=--first', '--secret-key=--a secret', '--', 's3', 'keys', name);
    const first = clientOf('keys', name);
    expect(await statusOf(first, 'GET', '/p-keys')).toBe(200);
    put({ 'access-key': 'second', role: 'admin' });
    const second = clientOf('keys', name);
    expect([await statusOf(first, 'GET', '/p-keys'), await statusOf(second, 'PUT', '/p-keys/a', 'text')]).toEqual([403, 200]);
    put({ 'secret-key': 'third' });
    const third = clientOf('keys', name);
    expect([await statusOf(second, 'GET', '/p-keys'), await statusOf(third, 'GET', '/p-keys')]).toEqual([403, 200]);

    const stranger = await foreignUser('holder');
    expect(() => put({ 'access-key': 'holder-key' })).toThrow('access key already exists');
    expect(() => bucket('key', 'create', 's3', 'keys', 'copy', '--access-key=holder-key')).toThrow('access key already exists');
    expect([await statusOf(stranger, 'GET', '/'), await statusOf(third, 'GET', '/p-keys')]).toEqual([200, 200]);
    for (const key of [name, 'admin']) bucket('key', 'delete', '--', 's3', 'keys', key);
    expect([await statusOf(third, 'GET', '/p-keys'), (await gateway.user('p-keys')).subusers]).toEqual([403, []]);
    bucket('delete', 's3', 'keys');
  });

  test('foreign users and buckets stay as they are', async () => {
    const stranger = await foreignUser('p-taken');
    await stranger.ask('PUT', '/p-theirs');
    await stranger.ask('PUT', '/p-theirs/a', 'text');
    expect(() => bucket('create', 's3', 'taken')).toThrow('already has a user "p-taken"');
    expect(() => bucket('create', 's3', 'theirs')).toThrow('already has a bucket "p-theirs"');
    expect(await gateway.names('user')).not.toContain('p-theirs');

    // A client removes the bucket, and a different user takes its name.
    bucket('create', 's3', 'lost');
    expect([await statusOf(clientOf('lost'), 'DELETE', '/p-lost'), await statusOf(stranger, 'PUT', '/p-lost')]).toEqual([204, 200]);
    bucket('delete', 's3', 'lost');

    bucket('create', 's3', 'reused');
    await gateway.admin('user', 'rm', '--uid=p-reused', '--purge-data');
    const successor = await foreignUser('p-reused');
    expect(() => bucket('delete', 's3', 'reused')).toThrow('may belong to a different application');
    expect(() => bucket('key', 'create', 's3', 'reused', 'mine')).toThrow('may belong to a different application');
    await gateway.admin('subuser', 'create', '--uid=p-reused', '--subuser=app', '--key-type=s3', '--access-key=known', '--secret=secret');
    const [before, put] = [await gateway.user('p-reused'), JSON.stringify({ role: 'admin', 'access-key': 'known', 'secret-key': 'mine' })];
    expect(cluster.refused(1, 'query', '-X', 'PUT', '-d', put, `${ROUTE}/reused/keys/admin`)).toContain('different application');
    expect(await gateway.user('p-reused')).toEqual(before);
    expect(await statusOf(successor, 'GET', '/')).toBe(200);
    await gateway.admin('user', 'rm', '--uid=p-reused');
    bucket('delete', 's3', 'reused');
    expect([await statusOf(stranger, 'GET', '/p-theirs/a'), await statusOf(stranger, 'GET', '/p-lost')]).toEqual([200, 200]);
  });

  test('the pool refuses instances and volumes, and does not disturb images or recovery', () => {
    cluster.importImage('small');
    for (const args of [
      ['storage', 'volume', 'create', 's3', 'data'],
      ['init', '--empty', 'c1', '-s', 's3'],
      ['init', 'small', 'c1', '-s', 's3'],
    ])
      expect(cluster.refused(1, ...args)).toContain('holds only buckets');
    cluster.ok(1, 'image', 'delete', 'small');
    const pools = JSON.stringify({ pools: [{ name: 's3', driver: 'cephobject' }] });
    expect(JSON.parse(cluster.ok(1, 'query', '-X', 'POST', '-d', pools, '/internal/recover/validate'))).toMatchObject({
      UnknownVolumes: null,
    });
    expect(cluster.ok(1, 'storage', 'info', 's3')).toContain('cephobject');
    expect(() => cluster.member(1).ok(['storage', 'create', 'bare', 'cephobject'], { client: 'ours' })).toThrow('option is required');
  });

  testIf(hasS3cmd() && hasBackupServers(), 'needs s3cmd and rclone')(
    'what s3cmd, rclone and restic write survives exports and imports',
    async () => {
      bucket('create', 's3', 'first', 'size=100MiB');
      const programs = programsOf('first');
      programs.s3cmd('sync', '--multipart-chunk-size-mb=5', 'tree/', 's3://p-first/tree/');
      programs.restic('p-first/restic', 'init');
      programs.restic('p-first/restic', 'backup', 'tree/deep');
      mkdirSync(join(home, 'many'));
      for (let index = 0; index < 1010; index++) writeFileSync(join(home, 'many', `file ${index}+`), String(index));
      programs.rclone('copy', '--s3-no-check-bucket', '--transfers=16', 'many', ':s3:p-first/many');
      const headers = { 'content-type': 'text/plain', 'x-amz-meta-owner': 'ann', 'cache-control': 'no-cache' };
      await clientOf('first').ask('PUT', '/p-first/described', 'text', headers);

      // The way leads through a local pool, and the original still has its access key.
      const file = join(home, 'backup.tar.gz');
      cluster.member(1).ok(['storage', 'create', 'local', 'dir'], { client: 'ours' });
      on(2, 'export', 's3', 'first', file);
      bucket('import', 'local', file);
      bucket('export', 'local', 'first', file, '--force');
      bucket('import', 's3', file, 'second');
      expect(keyOf('second')['access-key']).not.toBe(keyOf('first')['access-key']);
      const copy = programsOf('second');
      for (const tree of ['tree', 'many']) {
        copy.rclone('copy', '--transfers=16', `:s3:p-second/${tree}`, `back-${tree}`);
        expect(differences(tree, `back-${tree}`)).toBe('');
      }
      expect(copy.restic('p-second/restic', 'check', '--read-data')).toContain('no errors were found');
      expect((await clientOf('second').ask('GET', '/p-second/described')).headers).toMatchObject(headers);
      for (const name of ['first', 'second']) bucket('delete', 's3', name);
      bucket('delete', 'local', 'first');
    },
  );

  test('an import keeps the credentials, and keys that are no file names', async () => {
    const [file, keys] = [join(home, 'odd.tar.gz'), ['a', 'a/../b', 'a//c', 'dir/', 'x.meta']];
    bucket('create', 's3', 'odd');
    const s3 = clientOf('odd');
    for (const key of keys) await s3.ask('PUT', `/p-odd/${key}`, key);
    bucket('export', 's3', 'odd', file);
    bucket('delete', 's3', 'odd');
    bucket('import', 's3', file);
    expect((await s3.ask('GET', '/p-odd')).all('Key')).toEqual(keys);
    bucket('delete', 's3', 'odd');
  });

  test('each member reaches a stored backup, and its file goes with the bucket', async () => {
    bucket('create', 's3', 'saved');
    cluster.ok(2, 'query', '--wait', '-X', 'POST', '-d', '{"name":"one"}', `${ROUTE}/saved/backups`);
    cluster.ok(1, 'query', '--wait', '-X', 'POST', '-d', '{"name":"two"}', `${ROUTE}/saved/backups/one`);
    expect([backupsOn(cluster.member(1)), backupsOn(cluster.member(2))]).toEqual([[], ['two']]);
    const socket = ['--unix-socket', join(cluster.member(1).dir, 'unix.socket')];
    const archive = execFileSync('curl', ['-sf', '--noproxy', '*', ...socket, `http://incus${ROUTE}/saved/backups/two/export`]);
    expect(String(execFileSync('tar', ['-tz'], { input: archive }))).toBe('backup/index.yaml\n');
    bucket('delete', 's3', 'saved');
    await until(() => backupsOn(cluster.member(2)).length === 0, 5_000, 'the file to be removed');
  });

  const [client = '', daemon = ''] = [stockClient70(), stockDaemon70()];
  testIf(client !== '' && daemon !== '', 'needs INCUS_STOCK_DAEMON_70 and the 7.0 client')(
    'lxd-to-incus takes a pool over with buckets and keys, and gives it back',
    async () => {
      const kind = { name: 'Incus', client, daemon, folder: 'incus', variables: ['INCUS_DIR', 'INCUS_CONF'], libraries: '' } as const;
      const server = new SourceServer({ ...kind, ready: ['admin', 'waitready'] }, mkdtempSync('/tmp/incus-takeover-'));
      const file = join(server.base, 'stock.tar.gz');
      try {
        execFileSync('chmod', ['755', server.base]);
        mkdirSync(server.dir);
        server.start();
        server.ok('storage', 'create', 's3', 'cephobject', `cephobject.radosgw.endpoint=http://127.0.0.1:${gateway.plainPort}`);
        server.ok('storage', 'bucket', 'create', 's3', 'stock', 'size=10MiB');
        server.ok('storage', 'bucket', 'key', 'create', 's3', 'stock', 'reader');
        const shown = JSON.parse(server.ok('query', `${ROUTE}/stock?recursion=1`)) as { keys: [StorageBucketKey, StorageBucketKey] };
        const [admin, reader] = [new S3Client(gateway.port, shown.keys[0]), new S3Client(gateway.port, shown.keys[1])];
        await admin.ask('PUT', '/stock/a', 'text');

        server.takeover('--yes');
        expect(JSON.parse(server.incus('query', `${ROUTE}/stock?recursion=1`))).toEqual({ ...shown, backups: [] });
        server.incus('storage', 'bucket', 'set', 's3', 'stock', 'size=20MiB');
        server.incus('storage', 'bucket', 'export', 's3', 'stock', file);
        expect(String(execFileSync('tar', ['-xzOf', file, 'backup/bucket/a']))).toBe('text');
        server.takeover('--back', '--yes');
        server.start();
        expect(server.ok('storage', 'bucket', 'list', 's3')).toContain('stock');
        server.ok('storage', 'bucket', 'key', 'create', 's3', 'stock', 'later');
        expect(await statusOf(reader, 'GET', '/stock/a')).toBe(200);

        server.takeover('--yes');
        server.incus('storage', 'bucket', 'key', 'delete', 's3', 'stock', 'reader');
        expect(await statusOf(reader, 'GET', '/stock/a')).toBe(403);
        server.incus('storage', 'bucket', 'delete', 's3', 'stock');
        server.incus('storage', 'delete', 's3');
        expect((await gateway.names('user')).filter((name) => ['stock', 'incus-admin'].includes(name))).toEqual([]);
      } finally {
        server.stop();
        rmSync(server.base, { recursive: true, force: true });
      }
    },
  );
});
