import { Inject, Injectable } from '@nestjs/common';
import { MissingParent } from '@incus/drivers/restic/save-files.js';
import type { Capture } from '@incus/drivers/storage/contract/snapshots.js';
import { hasDisk } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { whenUnlocked } from './answering.js';
import { DiskBackups } from './disk-backups.js';
import { FileBackups, type FileSources, HeldTooLong } from './file-backups.js';
import { SetInstant, type Stored } from './set-instant.js';
import type { Member, SetPlan } from './set-plan.js';
import { SubjectDescriptions } from './subject-descriptions.js';

/** Stores an instance and its volumes as they were at one instant. A volume by itself is a set of one. */
@Injectable()
export class SetBackups {
  constructor(
    @Inject(SubjectDescriptions) private readonly descriptions: SubjectDescriptions,
    @Inject(FileBackups) private readonly files: FileBackups,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
  ) {}

  /** @param discard Gets what a failed attempt has stored. */
  async save(plan: SetPlan, order: BackupOrder, discard: (ids: readonly string[]) => Promise<void>): Promise<readonly Stored[]> {
    const sources = await this.files.sourcesOf(plan.members);
    const isHeld = sources.inPlace.length > 0 || plan.members.some(({ subject }) => hasDisk(subject));
    const attempt = (from: FileSources): Promise<readonly Stored[]> => {
      const once = async (): Promise<readonly Stored[]> => {
        const instant = new SetInstant(plan, this.descriptions);
        await this.saveAll(instant, from, order).catch(async (error: unknown) => {
          await discard(instant.stored.map(({ id }) => id));
          throw error;
        });
        return instant.stored;
      };
      return isHeld ? whenUnlocked(order, once) : once();
    };
    if (!(await this.files.needsDrafts(sources, order)))
      try {
        return await attempt(sources);
      } catch (error) {
        if (!(error instanceof HeldTooLong || error instanceof MissingParent)) throw error;
      }
    return attempt(await this.files.withDrafts(sources, order));
  }

  private async saveAll(instant: SetInstant, sources: FileSources, order: BackupOrder): Promise<void> {
    const captures = new Map<Member, Capture>();
    const files = {
      atInstant: (): Promise<void> => this.files.atInstant(instant, sources, order, captures),
      save: (held: BackupOrder): Promise<void> => this.files.saveCaptures(instant, captures, held),
    };
    try {
      await this.files.flush(sources, order);
      if (instant.subjects.some(hasDisk)) return await this.disks.save(instant, order, files);
      await files.atInstant();
      await files.save(order);
    } finally {
      await Promise.all([...captures.values()].map((capture) => capture.release()));
    }
  }
}
