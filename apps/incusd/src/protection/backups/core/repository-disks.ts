import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listStoragePools, type StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { disksOfGroup, physicalDisksOf } from '@incus/drivers/host/disks/physical-disks.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { Settings } from '../../../core/config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { KnownPaths } from '../../../instances/lifecycle/start/known-paths.js';
import { StoreOf } from '../../../core/store.port.js';

export const sameDiskText = (repository: string, data: string): string =>
  `Repository ${quote(repository)} is on the same disk as ${data}, so it does not protect from the loss of that disk. Use a different disk or server`;

/** The disks of this member below the repositories that are directories. */
@Injectable()
export class RepositoryDisks {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Settings.token) private readonly settings: Settings,
    @Inject(KnownPaths) private readonly known: KnownPaths,
  ) {}

  /** The names of the pools, and those of `paths`, that one failed disk would take together with the repository. */
  async sharedWith(url: string, paths: readonly string[] = []): Promise<Set<string>> {
    const shared = new Set<string>();
    if (!url.startsWith('/')) return shared;
    const own = new Set(await physicalDisksOf(url));
    const isShared = async (disks: Promise<string[]>): Promise<boolean> => (await disks.catch(noneIfStalled)).some((disk) => own.has(disk));
    const pools = this.store.readNow((view) => listStoragePools(view, this.thisMember.id)).filter((pool) => !isSharedPool(pool));
    for (const pool of pools) if (await isShared(this.disksOfPool(pool))) shared.add(pool.name);
    for (const path of paths) if (await isShared(physicalDisksOf(path))) shared.add(path);
    return shared;
  }

  /** Records the mount point of a repository that has answered. While that is not mounted, the server creates no repository below it. */
  async remember(url: string): Promise<void> {
    if (url.startsWith('/')) await this.known.noteMount(url);
  }

  /** @throws Fault `conflict` if the directory belongs on a file system that is not there */
  async requireMounted(directory: string): Promise<void> {
    const reason = await this.known.whyUnmounted(directory);
    if (reason !== undefined) throw conflict(`Cannot open or create a repository at ${quote(directory)}: ${reason}`);
  }

  private async disksOfPool({ name, config }: StoragePoolRecord): Promise<string[]> {
    const { source = '', 'lvm.vg_name': group, 'zfs.pool_name': dataset } = config;
    // That is a directory, a device, or the file of a loop device.
    if (source.startsWith('/')) return physicalDisksOf(source);
    if (group) return disksOfGroup(group);
    if (dataset) return [`zfs ${dataset.split('/')[0]}`];
    return physicalDisksOf(join(this.settings.paths.storagePools, name));
  }
}

/** A stalled disk is not that of the repository, which has just answered. */
function noneIfStalled(error: unknown): string[] {
  if (!isLaneFault(error)) throw error;
  return [];
}
