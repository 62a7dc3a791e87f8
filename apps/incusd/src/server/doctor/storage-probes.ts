import { failure, probePrograms, type Probes } from '@incus/drivers/host/checks/host-check.js';
import { probeModules } from '@incus/drivers/host/checks/module-check.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';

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
