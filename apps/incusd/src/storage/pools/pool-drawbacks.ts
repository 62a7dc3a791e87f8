import type { StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';

export const POOL_ADVICE = 'Use a btrfs or zfs pool';

/** What plans and the doctor say about a pool. */
export function drawbacksOf({ name, driver, config }: StoragePoolRecord): Record<'database' | 'size', string | undefined> {
  const capabilities = STORAGE_DRIVERS.get(driver)?.capabilities(config);
  const pool = `Pool ${name} (${driver})`;
  return {
    database: capabilities?.copiesSnapshots
      ? `${pool} is a poor choice for a large database, which is frozen while a snapshot copies its files`
      : undefined,
    size: capabilities?.ignoresSizes ? `${pool} does not enforce the size of a container or a volume of files` : undefined,
  };
}
