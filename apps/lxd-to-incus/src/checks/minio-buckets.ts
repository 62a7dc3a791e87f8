/** Incus 7.0 converts an older bucket only when a client uses it, so only the files tell its format. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { conflict } from '@incus/base/fault.js';
import type { BucketName } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { minioObstacle } from '@incus/db/takeover/conversion/buckets.js';
import { change, type Finding } from '@incus/db/takeover/finding.js';
import { bucketRef } from '@incus/incusd-app/storage/buckets/core/bucket-names.js';
import { DATA, MINIO } from '@incus/incusd-app/storage/buckets/objects/object-names.js';
import type { UsablePool } from '@incus/incusd-app/storage/core/usable-pool.js';

/** Mounts nothing, because the pool is still the source's. */
export function bucketFindings({ driver, spec }: UsablePool, buckets: readonly BucketName[]): Finding[] {
  return buckets.flatMap((bucket) => {
    const path = driver.volumes.path(spec, bucketRef(bucket));
    if (existsSync(join(path, MINIO))) return [minioObstacle(bucket.name)];
    const isMountedOnUse = spec.driver === 'zfs' || spec.driver === 'lvm';
    if (existsSync(isMountedOnUse ? join(path, DATA) : path)) return [];
    const what = "is not mounted and could not be inspected. If it is in MinIO's format, the takeover fails and restores the source";
    return [change(`storage bucket "${bucket.name}"`, what, 'List its objects once on the source, which converts it')];
  });
}

/** For pools that are open. @throws Fault `conflict` */
export async function refuseMinioBuckets(buckets: readonly BucketName[], usable: (pool: string) => UsablePool): Promise<void> {
  const found: Finding[] = [];
  for (const bucket of buckets) {
    const { driver, spec } = usable(bucket.pool);
    await driver.volumes.activate(spec, bucketRef(bucket));
    if (existsSync(join(driver.volumes.path(spec, bucketRef(bucket)), MINIO))) found.push(minioObstacle(bucket.name));
  }
  if (found.length > 0) throw conflict(`${found.map(({ about, what }) => `${about} ${what}`).join(', ')}. ${found[0]?.advice}`);
}
