import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { UsablePool } from '@incus/incusd-app/storage/core/usable-pool.js';
import { bucketFindings, refuseMinioBuckets } from './minio-buckets.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-minio-'));
afterAll(() => rmSync(directory, { recursive: true }));

test("the dry run names buckets that are not mounted, and the takeover refuses those in MinIO's format", async () => {
  const volumes = {
    path: (_: unknown, { diskName }: VolumeRef) => join(directory, diskName),
    activate: async (_: unknown, { diskName }: VolumeRef) =>
      void mkdirSync(join(directory, diskName, diskName === 'default_old' ? 'minio' : 'data'), { recursive: true }),
  };
  const pool = { driver: { volumes }, spec: { driver: 'zfs' } } as unknown as UsablePool;
  const buckets = ['new', 'old'].map((name) => ({ pool: 'tank', project: 'default', name }));
  for (const { name } of buckets) mkdirSync(join(directory, `default_${name}`));
  const found = (): string[] => bucketFindings(pool, buckets).map(({ kind, about }) => `${kind}: ${about}`);
  expect(found()).toEqual(['change: storage bucket "new"', 'change: storage bucket "old"']);
  await expect(refuseMinioBuckets(buckets, () => pool)).rejects.toThrow(/^storage bucket "old" is in MinIO's format. Export/);
  expect(found()).toEqual(['obstacle: storage bucket "old"']);
});
