import type { CopySource, PoolSpec, SnapshotRef, StorageDriver, VolumeRef } from '@incus/drivers/storage/driver.js';
import { requireNoChildren } from '@incus/drivers/storage/volume-streams.js';

/** A pool that can be used on this member right now. */
export interface UsablePool {
  readonly driver: StorageDriver;
  readonly spec: PoolSpec;
}

/** What a copy in another pool is made of. Its driver only reads what lies there, so a snapshot has to be there. */
export async function copySource(source: UsablePool, from: VolumeRef | SnapshotRef, target: UsablePool): Promise<CopySource> {
  if (source.driver !== target.driver) await requireNoChildren(source, from);
  if (!('snapshot' in from)) await source.driver.reachVolume?.(source.spec, from);
  if ('snapshot' in from && source.spec.path !== target.spec.path) await source.driver.reachSnapshot(source.spec, from);
  return { pool: source.spec, from };
}
