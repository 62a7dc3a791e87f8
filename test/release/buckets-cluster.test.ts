/** A bucket belongs to one member, and every member answers for it in the API. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StorageBucketFull } from '@incus/api/storage/storage-bucket.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freePort } from '../fixtures/free-port.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';

const TIME_LIMIT_MS = 240_000;
let cluster: FakeCluster;

beforeAll(async () => {
  cluster = await FakeCluster.startReal('buckets', 2);
}, TIME_LIMIT_MS);
afterAll(() => Promise.all([1, 2].map((index) => cluster.member(index).discard())).then(() => cluster.dispose()));

const bucket = (...args: string[]): string => cluster.member(1).ok(['storage', 'bucket', ...args], { client: 'ours' });

test(
  'requests reach the member of a bucket, which cannot leave while it has one',
  async () => {
    const ports = [await freePort(), await freePort()] as const;
    for (const [index, port] of ports.entries()) cluster.ok(index + 1, 'config', 'set', `core.storage_buckets_address=127.0.0.1:${port}`);
    cluster.member(1).ok(['storage', 'create', 'pool', 'dir'], { client: 'ours' });
    bucket('create', 'pool', 'photos', '--target', 'm2');
    const shown = JSON.parse(cluster.ok(1, 'query', '/1.0/storage-pools/pool/buckets/photos?recursion=1')) as StorageBucketFull;
    expect(shown).toMatchObject({ location: 'm2', s3_url: `https://127.0.0.1:${ports[1]}/photos` });
    const [first, second] = ports.map((port) => new S3Client(port, shown.keys[0] as S3Credentials)) as [S3Client, S3Client];
    expect([(await first.ask('PUT', '/photos/a', 'text')).status, (await second.ask('PUT', '/photos/a', 'text')).status]).toEqual([
      403, 200,
    ]);

    const file = join(cluster.member(1).dir, 'photos.tar.gz');
    bucket('export', 'pool', 'photos', file);
    bucket('import', 'pool', file, '--target', 'm1');
    rmSync(file);
    expect(String((await first.ask('GET', '/photos/a')).body)).toBe('text');
    expect(bucket('list', 'pool', '-f', 'csv', '-c', 'nL').trim().split('\n').sort()).toEqual(['photos,m1', 'photos,m2']);
    expect(() => bucket('delete', 'pool', 'photos')).toThrow(/more than one/i);

    bucket('key', 'delete', 'pool', 'photos', 'admin', '--target', 'm2');
    expect([(await first.ask('GET', '/photos/a')).status, (await second.ask('GET', '/photos/a')).status]).toEqual([200, 403]);
    expect(cluster.refused(1, 'cluster', 'remove', 'm2')).toMatch(/bucket/);
    bucket('delete', 'pool', 'photos', '--target', 'm2');
    cluster.ok(1, 'cluster', 'remove', 'm2');
    expect(bucket('list', 'pool', '-f', 'csv', '-c', 'nL')).toBe('photos,m1\n');
  },
  TIME_LIMIT_MS,
);
