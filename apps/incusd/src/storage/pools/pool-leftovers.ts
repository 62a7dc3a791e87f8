import { readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { unmountBelow } from '@incus/drivers/host/disks/mount.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { IntentLog } from '../core/intent-log.js';
import { KnownPools } from './known-pools.js';
import { StorageDrivers, StorageDriversOf } from './storage-drivers.js';

/** The type of intent for a pool that is being created. Its value holds the driver and the configuration. */
export const POOL_NOTE = 'pool';

/** Removes what is left of pools whose creation a crash interrupted. */
@Injectable()
export class PoolLeftovers {
  constructor(
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  /** Call it before the pools are mounted. */
  async sweep(): Promise<void> {
    await this.abandonHalfMade();
    await this.clearAbandoned();
  }

  /** A noted pool without a row was being made when the daemon died. */
  private abandonHalfMade(): Promise<void> {
    return this.intents.recover(
      ({ type }) => type === POOL_NOTE,
      async ({ pool: name, value }) => {
        const made = JSON.parse(value) as { readonly driver: string; readonly config: Readonly<Record<string, string>> };
        if (!this.known.byName().has(name))
          await (await this.drivers.require(made.driver)).pools.abandon(this.known.specOf({ name, ...made }));
      },
    );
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
