import { failure, ok, probePrograms, type Probes } from '@incus/drivers/host/checks/host-check.js';
import { probeModules } from '@incus/drivers/host/checks/module-check.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import type { StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { drawbacksOf, POOL_ADVICE } from '../../storage/pools/pool-drawbacks.js';

/** What the daemon knows about its storage drivers. */
export interface StorageUse {
  /** The drivers that it found when it started. */
  readonly available: readonly string[];
  /** The drivers that have a pool. */
  readonly used: readonly string[];
}

export function storageProbes({ available, used }: StorageUse): Probes {
  const ofDrivers = [...STORAGE_DRIVERS].flatMap(([name, definition]) =>
    Object.entries(definition.probes?.({ name, isAvailable: available.includes(name), isUsed: used.includes(name) }) ?? {}),
  );
  return {
    rsync: () => probePrograms(['rsync'], 'Copies and moves of volumes', failure),
    ...Object.fromEntries(ofDrivers),
    loop: () => probeModules([['loop', 'BLK_DEV_LOOP', 'pools in a file']]),
    ext4: () => probePrograms(['mkfs.ext4', 'resize2fs'], 'Volumes with ext4'),
    xfs: () => probePrograms(['mkfs.xfs'], 'Volumes with XFS'),
  };
}

/** It is no warning, because `--strict` must pass on the default pool. */
export function poolProbes(pools: readonly StoragePoolRecord[]): Probes {
  const drawbacks = pools.flatMap((pool) => Object.values(drawbacksOf(pool))).filter((text) => text !== undefined);
  return drawbacks.length === 0 ? {} : { pools: () => ok([...drawbacks, `${POOL_ADVICE} where that matters`].join('. ')) };
}
