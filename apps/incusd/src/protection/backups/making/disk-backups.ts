import { randomUUID } from 'node:crypto';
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
import { readdir, rm } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../../core/clock.js';
import { Settings } from '../../../core/config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { refOf } from '../../../storage/core/volume-names.js';
import { StoreOf } from '../../../core/store.port.js';
import { DiskViews, type DiskViewsRequest } from '../../../storage/core/disk-views.port.js';
import { hasDisk, type Subject } from '../core/subjects.js';
import type { BackupOrder, WorkOrder } from '../core/work-order.js';
import { quiesces } from './file-backups.js';
import { type Description, SubjectDescriptions } from './subject-descriptions.js';
import { nested } from '../../../storage/core/nested.js';
import { PATIENT, whileAnswering } from './answering.js';
import type { SetInstant } from './set-instant.js';

const READER = 'backup';
/** Replication waits for the disks during this wait. After it they are released, and read again later. */
const LOCK_PATIENCE_MS = 60_000;

/** The part of a set that is not disks. */
interface WithFiles {
  readonly atInstant: () => Promise<void>;
  readonly save: (order: BackupOrder) => Promise<void>;
}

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

  /** Stores the members of a set that are disks. */
  async save(instant: SetInstant, order: BackupOrder, files: WithFiles): Promise<void> {
    const members = instant.plan.members.filter(({ subject }) => hasDisk(subject));
    const described = members.map((member) => instant.of(member));
    const root = described.find(({ subject }) => subject.kind === 'instance');
    let sideFiles: TreeEntry[] = [];
    const atInstant = async (): Promise<void> => {
      if (root !== undefined) sideFiles = await readSideFiles(root.pool.driver.volumes.path(root.pool.spec, refOf(root.volume)));
      await files.atInstant();
    };
    const quiesce = (root === undefined ? described : [root]).every(quiesces);
    const pauses = quiesce && members.length < instant.plan.members.length;
    await this.read(described, { quiesce, pauses, atInstant, signal: order.signal }, (reads) =>
      whileAnswering(order, PATIENT, async (signal) => {
        const held = { ...order, signal, lockPatienceMs: LOCK_PATIENCE_MS };
        await files.save(held);
        for (const [index, member] of members.entries()) {
          const read = reads[index];
          invariant(read !== undefined, 'each disk has a view');
          instant.add(member, await this.saveOne(instant.of(member), read, member.subject.kind === 'instance' ? sideFiles : [], held));
        }
      }),
    );
  }

  /**
   * Reads the whole disk, and compares it with the checksums that the next backup would take over from the last one. The next backup is
   * right in any case. @returns How many blocks differ. Undefined: it would read everything anyway.
   */
  compare(subject: Subject, { progress, signal }: Pick<WorkOrder, 'progress' | 'signal'>): Promise<number | undefined> {
    return this.read([this.descriptions.of(subject)], { quiesce: false, signal }, async ([read]) => {
      invariant(read !== undefined, 'each disk has a view');
      const { view, earlier, keep } = read;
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

  private async saveOne(
    described: Description,
    read: DiskRead,
    sideFiles: readonly TreeEntry[],
    order: BackupOrder,
  ): Promise<SavedSnapshot> {
    const { restic, progress, signal, lockPatienceMs } = order;
    const { view, time, earlier, keep } = read;
    try {
      const blocks = await BlockList.of(view, order.full ? undefined : earlier, { signal, onProgress: progress.step('Reading the disk') });
      const run = { onProgress: progress.step('Storing blocks'), onLocked: progress.onLocked, lockPatienceMs, signal };
      const saved = await saveDisk(restic, { ...described, ...run, view, time, blocks, earlier, sideFiles });
      await keep(blocks);
      return saved;
    } catch (error) {
      if (error instanceof StaleBlockList) await rm(this.listOf(described.volume.id), { force: true });
      throw error;
    }
  }

  private read<T>(
    described: readonly Description[],
    request: Omit<DiskViewsRequest, 'disks'>,
    work: (reads: readonly DiskRead[]) => Promise<T>,
  ): Promise<T> {
    const locked = async (): Promise<T> => {
      const mark = randomUUID();
      const stored = await Promise.all(described.map(({ volume }) => BlockList.load(this.listOf(volume.id))));
      const disks = described.map(({ volume }, index) => ({ volume, reader: READER, mark, since: stored[index]?.mark }));
      return this.views.read({ ...request, disks }, (views) =>
        work(
          views.map((view, index) => ({
            ...{ view, time: clock.timestamp(), earlier: stored[index]?.list },
            keep: (blocks) => blocks.save(this.listOf(disks[index]?.volume.id ?? 0), mark),
          })),
        ),
      );
    };
    return nested(described.map(({ volume }) => String(volume.id)).sort(), (key, inner) => this.locks.run(key, inner), locked);
  }

  private get folder(): string {
    return join(this.settings.paths.cache, 'backup-blocks');
  }

  private listOf(volumeId: number): string {
    return join(this.folder, String(volumeId));
  }
}
