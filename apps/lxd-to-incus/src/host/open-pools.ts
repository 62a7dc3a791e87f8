import { chmodSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { conflict, Fault, messageOf, notFound } from '@incus/base/fault.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { listStorageVolumes } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { Connection } from '@incus/db/sqlite/connection.js';
import { viewOf } from '@incus/db/store/views.js';
import type { PoolSharing, PoolSpec, VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { groupOf, ownerOf, tagsOf } from '@incus/drivers/storage/lvm/logical-volumes.js';
import { CONTENT_FOLDERS } from '@incus/drivers/storage/layout/volume-layout.js';
import { property, rootOf } from '@incus/drivers/storage/zfs/datasets.js';
import type { Paths } from '@incus/incusd-app/core/config/settings.js';
import type { StorageDrivers } from '@incus/incusd-app/storage/pools/storage-drivers.js';
import { refOf } from '@incus/incusd-app/storage/core/volume-names.js';
import type { UsablePool } from '@incus/incusd-app/storage/core/usable-pool.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { bucketRef } from '@incus/incusd-app/storage/buckets/core/bucket-names.js';
import { addPlaceholder } from './lxd-placeholder.js';

/** The pools of this server while no daemon runs. */
export interface OpenPools {
  readonly usable: (name: string) => UsablePool;
  /** They stay mounted. */
  close(): Promise<void>;
}

/** @param file The database that has the pools. */
async function poolsIn(file: string, paths: Paths, drivers: StorageDrivers, nodeId: number): Promise<UsablePool[]> {
  const database = Connection.open(file, { readonly: true });
  try {
    const pools = listStoragePools(viewOf(database, 1), nodeId).map(async ({ name, driver, config }) => {
      const volumes = listStorageVolumes(viewOf(database, 1), name)
        .filter((row) => row.nodeId === nodeId && row.type !== 'image')
        .map((row) => ({ ...refOf(row), content: row.contentType, config: row.config }));
      const buckets = listBuckets(viewOf(database, 1), { pool: name, nodeId }).map((row) => ({ ...bucketRef(row), config: row.config }));
      const storedVolume = (ref: VolumeRef): VolumeSpec | undefined =>
        [...volumes, ...buckets].find(({ type, diskName }) => type === ref.type && diskName === ref.diskName);
      const others = listStorageVolumes(viewOf(database, 1), name).flatMap((row) => (row.nodeId === nodeId ? [] : [refOf(row)]));
      const sharing: PoolSharing = {
        hasOtherMembers: () => true,
        isElsewhere: (ref) => others.some(({ type, diskName }) => type === ref.type && diskName === ref.diskName),
        askAbout: (member) => Promise.resolve({ name: `member ${member}`, isLost: false, mayBeStranger: true }),
      };
      const spec = { name, driver, config, path: join(paths.storagePools, name), member: `${nodeId}`, storedVolume, sharing };
      return { driver: await drivers.require(driver), spec };
    });
    return await Promise.all(pools);
  } finally {
    database.close();
  }
}

/** Mounts every pool. @param file The database that has them. */
export async function openPools(file: string, paths: Paths, drivers: StorageDrivers, nodeId: number): Promise<OpenPools> {
  const pools = new Map<string, UsablePool>();
  for (const pool of await poolsIn(file, paths, drivers, nodeId)) {
    if (pool.spec.driver === 'ceph') await addPlaceholder(pool.spec);
    await pool.driver.pools.mount(pool.spec);
    openFolders(pool.spec.path);
    pools.set(pool.spec.name, pool);
  }
  return {
    usable: (name) => {
      const pool = pools.get(name);
      if (pool === undefined) throw notFound('Storage pool not found');
      return pool;
    },
    close: async () => {
      for (const driver of drivers.all) await driver.stop();
    },
  };
}

/** @throws Fault `conflict`: snapshots that the source would not find in its pools */
export async function refuseBoundSnapshots(file: string, paths: Paths, drivers: StorageDrivers, nodeId: number): Promise<void> {
  const pools = await poolsIn(file, paths, drivers, nodeId);
  const bound = await Promise.all(pools.map(({ driver, spec }) => driver.pools.boundSnapshots(spec)));
  const names = bound.flat().map(({ diskName, snapshot }) => `${diskName}/${snapshot}`);
  if (names.length === 0) return;
  throw conflict(
    `The source cannot use these snapshots any more, because their volume was restored since: ${names.join(', ')}. Delete them, or use --force`,
  );
}

/**
 * Releases every pool for the source, which mounts it again. Safe to repeat.
 * @param tell Called for pools that are still busy, which the source can use as they are.
 */
export async function releasePools(
  file: string,
  paths: Paths,
  drivers: StorageDrivers,
  nodeId: number,
  tell: (line: string) => void,
): Promise<void> {
  for (const pool of await poolsIn(file, paths, drivers, nodeId)) await releasePool(pool, tell);
}

/** @throws Fault: the pool is still ours, and the source would miss snapshots in it */
export async function releasePool({ driver, spec }: UsablePool, tell: (line: string) => void): Promise<void> {
  try {
    await driver.pools.release(spec);
  } catch (error) {
    const problem = `Could not give storage pool "${spec.name}" back: ${messageOf(error)}`;
    const refuse = (text: string): never => {
      throw new Fault('internal', `${text}. Correct that, and run "lxd-to-incus --back" again`, {}, { cause: error });
    };
    if (await hasOurLabel(spec).catch((unknown: unknown) => refuse(`${problem}; ${messageOf(unknown)}`))) refuse(problem);
    tell(`Storage pool "${spec.name}" stays mounted: ${messageOf(error)}`);
  }
}

/** Drivers remove their label when the source can use the pool, and unmount it after that. */
async function hasOurLabel(spec: PoolSpec): Promise<boolean> {
  if (spec.driver === 'zfs') return (await property(rootOf(spec), 'incus-ts:pool')) === spec.name;
  return spec.driver === 'lvm' && (await tagsOf(groupOf(spec)))?.includes(ownerOf(spec)) === true;
}

/** Gives the directories the modes of a new pool: containers have to traverse some of them. */
function openFolders(pool: string): void {
  for (const [folder, mode] of Object.entries(CONTENT_FOLDERS)) if (existsSync(join(pool, folder))) chmodSync(join(pool, folder), mode);
}
