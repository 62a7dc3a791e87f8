import type { CopySource, PoolSpec, SnapshotRef, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { PoolCapabilities, StorageDriver } from '@incus/drivers/storage/driver.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { alreadyThere, sourcePath } from '@incus/drivers/storage/layout/volume-layout.js';

/** A pool that can be used on this member right now. */
export interface UsablePool {
  readonly driver: StorageDriver;
  readonly spec: PoolSpec;
}

export const capabilitiesOf = ({ driver, spec }: UsablePool): PoolCapabilities => driver.definition.capabilities(spec.config);

/** See `Pools.sync`. */
export const syncNewData = async ({ driver, spec }: UsablePool): Promise<void> => driver.pools.sync?.(spec);

/** Activates a volume or snapshot. @returns its directory */
export async function activePath({ driver, spec }: UsablePool, from: VolumeRef | SnapshotRef): Promise<string> {
  if ('snapshot' in from) return driver.snapshots.activate(spec, from);
  await driver.volumes.activate(spec, from);
  return driver.volumes.path(spec, from);
}

/** Activates the source of a copy. The driver of the target pool only reads its directory, and cannot mount it. */
export async function copySource(source: UsablePool, from: VolumeRef | SnapshotRef, target: UsablePool): Promise<CopySource> {
  if (source.driver !== target.driver) await requireNoChildren(source, from);
  if (!('snapshot' in from)) await source.driver.volumes.activate(source.spec, from);
  const plain = { pool: source.spec, from };
  if (!('snapshot' in from) || source.spec.path === target.spec.path) return plain;
  const path = await source.driver.snapshots.activate(source.spec, from);
  return path === sourcePath(plain) ? plain : { ...plain, path };
}

/** Copies a volume ahead where that shortens the snapshot that `work` takes. */
export async function withDraft(
  { driver, spec }: UsablePool,
  from: VolumeRef,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  const draft = await driver.snapshots.draft?.(spec, { pool: spec, from }, signal);
  try {
    await work();
  } finally {
    await draft?.release();
  }
}

/** @throws Fault `conflict` if the pool has a volume of this name */
export async function requireFreeName({ driver, spec }: UsablePool, volume: VolumeRef): Promise<void> {
  if (await driver.volumes.exists(spec, volume)) throw alreadyThere('Volume', spec, driver.volumes.path(spec, volume));
}
