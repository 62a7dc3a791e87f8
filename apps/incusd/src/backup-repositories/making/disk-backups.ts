import { randomUUID } from 'node:crypto';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { Locks } from '@incus/base/locks.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { BlockList } from '@incus/drivers/restic/block-list.js';
import { saveDisk, StaleBlockList } from '@incus/drivers/restic/save-disk.js';
import type { SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import type { TreeEntry } from '@incus/drivers/restic/served-tree.js';
import { readSideFiles } from '@incus/drivers/restic/side-files.js';
import { clock } from '../../clock.js';
import { Settings } from '../../config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { refOf } from '../../storage/core/volume-names.js';
import { StoreOf } from '../../store.port.js';
import { DiskViews } from '../../storage/core/disk-views.port.js';
import type { Subject } from '../core/subjects.js';
import type { BackupOrder, WorkOrder } from '../core/work-order.js';
import { quiesces } from './file-backups.js';
import { type Description, SubjectDescriptions } from './subject-descriptions.js';

const READER = 'backup';

interface DiskRead {
  readonly view: DiskView;
  readonly time: string;
  /** Of the previous read, for whichever repository. */
  readonly earlier: BlockList | undefined;
  /** Stores the list of this view for the next read. */
  readonly keep: (blocks: BlockList) => Promise<void>;
}

/** Backs up VMs and the custom volumes that are disks. For each, this member keeps the list of its blocks at the last backup. */
@Injectable()
export class DiskBackups {
  private readonly locks = new Locks();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Settings.token) private readonly settings: Settings,
    @DiskViews private readonly views: DiskViews,
    @Inject(SubjectDescriptions) private readonly descriptions: SubjectDescriptions,
  ) {}

  async save(subject: Subject, order: BackupOrder): Promise<SavedSnapshot> {
    const { restic, progress, signal } = order;
    let described = this.descriptions.of(subject);
    let sideFiles: TreeEntry[] = [];
    const atInstant = async (): Promise<void> => {
      described = this.descriptions.of(subject);
      const { pool, volume } = described;
      if (subject.kind === 'instance') sideFiles = await readSideFiles(pool.driver.volumes.path(pool.spec, refOf(volume)));
    };
    try {
      return await this.read(described, { quiesce: quiesces(described), atInstant, signal }, async ({ view, time, earlier, keep }) => {
        const blocks = await BlockList.of(view, order.full ? undefined : earlier, {
          signal,
          onProgress: progress.step('Reading the disk'),
        });
        const shown = { onProgress: progress.step('Storing blocks'), onLocked: progress.onLocked };
        const saved = await saveDisk(restic, { ...described, ...shown, view, time, blocks, earlier, sideFiles, signal });
        await keep(blocks);
        return saved;
      });
    } catch (error) {
      if (error instanceof StaleBlockList) await rm(this.listOf(described.volume.id), { force: true });
      throw error;
    }
  }

  /**
   * Reads the whole disk, and compares it with the checksums that the next backup would take over from the last one. The next backup is
   * right in any case. @returns How many blocks differ. Undefined: it would read everything anyway.
   */
  compare(subject: Subject, { progress, signal }: Pick<WorkOrder, 'progress' | 'signal'>): Promise<number | undefined> {
    return this.read(this.descriptions.of(subject), { quiesce: false, signal }, async ({ view, earlier, keep }) => {
      if (view.changed === undefined || earlier?.bytes !== view.bytes) return undefined;
      const believed = await BlockList.of(view, earlier, { signal, onProgress: () => undefined });
      const real = await BlockList.of(view, undefined, { signal, onProgress: progress.step(`Comparing ${subject.name}`) });
      await keep(real);
      let wrong = 0;
      for (let block = 0; block < real.count; block++) if (!real.isSame(block, believed)) wrong++;
      return wrong;
    });
  }

  /** Removes the lists of disks that are no longer on this member. */
  async sweep(): Promise<void> {
    for (const name of (await ifPresent(readdir(this.folder))) ?? []) {
      const volume = this.store.readNow((view) => findVolumeById(view, Number.parseInt(name, 10) || 0));
      if (volume === undefined || (volume.nodeId ?? this.thisMember.id) !== this.thisMember.id)
        await rm(join(this.folder, name), { force: true });
    }
  }

  private read<T>(
    { volume }: Description,
    request: { readonly quiesce: boolean; readonly atInstant?: () => Promise<void>; readonly signal: AbortSignal },
    work: (read: DiskRead) => Promise<T>,
  ): Promise<T> {
    return this.locks.run(String(volume.id), async () => {
      const [path, mark] = [this.listOf(volume.id), randomUUID()];
      const stored = await BlockList.load(path);
      const disks = [{ volume, reader: READER, mark, since: stored?.mark }];
      return this.views.read({ ...request, disks }, ([view]) => {
        invariant(view !== undefined, 'each disk has a view');
        return work({ view, time: clock.timestamp(), earlier: stored?.list, keep: (blocks) => blocks.save(path, mark) });
      });
    });
  }

  private get folder(): string {
    return join(this.settings.paths.cache, 'backup-blocks');
  }

  private listOf(volumeId: number): string {
    return join(this.folder, String(volumeId));
  }
}
