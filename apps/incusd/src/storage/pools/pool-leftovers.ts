import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { unmountBelow } from '@incus/drivers/host/disks/mount.js';
import { readdir, rmdir } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { KnownPools } from './known-pools.js';
import { StorageDrivers, StorageDriversOf } from './storage-drivers.js';
import type { RecordHandler } from '../../core/changes/record-handler.js';
import { Recovery } from '../../core/changes/recovery.js';

/** Removes what is left of pools whose creation a crash interrupted. */
@Injectable()
export class PoolLeftovers {
  constructor(
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(Recovery) private readonly recovery: Recovery,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  readonly handler: RecordHandler<'pool-creation'> = {
    isCommitted: (_view, { name }) => this.known.byName().has(name),
    undo: async (pool) =>
      (await this.drivers.require(pool.driver)).pools.abandon(this.known.specOf(pool)).catch((error: unknown) => {
        // It holds something, and a retry would not change that.
        if (!(error instanceof Fault && error.kind === 'conflict')) throw error;
        this.log.warn({ err: error, pool: pool.name }, 'left the storage of an unfinished pool as it is');
      }),
  };

  /** Call it before the pools are mounted. */
  async sweep(): Promise<void> {
    await this.recovery.ofKinds('pool-creation');
    await this.clearAbandoned();
  }

  /**
   * A crash between the directory and the row of a new pool leaves the directory. Only empty directories are removed: what
   * holds anything may be a pool of a database that was lost, and is left to the operator.
   */
  private async clearAbandoned(): Promise<void> {
    const root = this.settings.paths.storagePools;
    const pools = this.known.byName();
    for (const entry of await readdir(root, { withFileTypes: true })) {
      if (!entry.isDirectory() || pools.has(entry.name)) continue;
      const path = join(root, entry.name);
      try {
        await unmountBelow(path);
        await removeEmptyFolders(path);
      } catch (error) {
        this.log.warn({ err: error, path }, 'could not remove a directory that belongs to no storage pool');
      }
    }
  }
}

/** Removes a tree of nothing but directories, or nothing at all. */
async function removeEmptyFolders(path: string): Promise<void> {
  const entries = await readdir(path, { withFileTypes: true, recursive: true });
  if (entries.some((entry) => !entry.isDirectory())) throw new Fault('conflict', 'The directory is not empty');
  // Deepest first.
  const folders = entries.map((entry) => join(entry.parentPath, entry.name)).sort((a, b) => b.length - a.length);
  for (const folder of [...folders, path]) await rmdir(folder);
}
