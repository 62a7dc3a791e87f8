import { Inject, Injectable } from '@nestjs/common';
import { IncompleteSnapshot, MissingParent } from '@incus/drivers/restic/save-files.js';
import { publicMessageOf } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { hasDisk } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { whenUnlocked } from './answering.js';
import { DiskBackups } from './disk-backups.js';
import { FileBackups, type FileSources, HeldTooLong, type StillFiles } from './file-backups.js';
import { SetInstant, type Stored } from './set-instant.js';
import type { Member, SetPlan } from './set-plan.js';
import { SubjectDescriptions } from './subject-descriptions.js';

/** Gets what a failed attempt has stored. */
type Discard = (ids: readonly string[]) => Promise<void>;

/** Stores an instance and its volumes as they were at one instant. A volume by itself is a set of one. */
@Injectable()
export class SetBackups {
  /** By stack. Two backups of one would each hold a service that the other has to freeze. */
  private readonly locks = new Locks();

  constructor(
    @Inject(SubjectDescriptions) private readonly descriptions: SubjectDescriptions,
    @Inject(FileBackups) private readonly files: FileBackups,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
  ) {}

  /** @returns The subject of the job comes last. */
  save(plan: SetPlan, order: BackupOrder, discard: Discard): Promise<readonly Stored[]> {
    const work = (): Promise<readonly Stored[]> => this.saveSet(plan, order, discard);
    return plan.stack === undefined ? work() : this.locks.run(`${plan.members.at(-1)?.subject.project}/${plan.stack.name}`, work);
  }

  /** The root disks of the other services of a stack follow one by one, so that each waits only for its own. The data stays if one fails. */
  private async saveSet(plan: SetPlan, order: BackupOrder, discard: Discard): Promise<readonly Stored[]> {
    const main = await this.saveInstant(plan, order, discard);
    const stored = main.stored.toSorted((a, b) => plan.members.indexOf(a.member) - plan.members.indexOf(b.member));
    const omissions = [stored.at(-1)?.omission];
    for (const member of plan.stack?.companions ?? []) {
      try {
        stored.unshift(...(await this.saveInstant({ members: [member], leftOut: [] }, order, discard, main)).stored);
      } catch (error) {
        if (error instanceof IncompleteSnapshot) await discard([error.id]);
        if (order.signal.aborted) await discard(stored.map(({ id }) => id));
        order.signal.throwIfAborted();
        omissions.push(`The backup lacks the service ${member.subject.name}: ${publicMessageOf(error)}`);
      }
    }
    return stored.map((one) => (one === stored.at(-1) ? { ...one, omission: omissions.filter(Boolean).join('. ') } : one));
  }

  private async saveInstant(plan: SetPlan, order: BackupOrder, discard: Discard, main?: SetInstant): Promise<SetInstant> {
    const sources = await this.files.sourcesOf(plan.members);
    const isHeld = sources.inPlace.length > 0 || plan.members.some(({ subject }) => hasDisk(subject));
    const attempt = (from: FileSources): Promise<SetInstant> => {
      const once = async (): Promise<SetInstant> => {
        const instant = new SetInstant(plan, this.descriptions, main);
        await this.saveAll(instant, from, order).catch(async (error: unknown) => {
          await discard(instant.stored.map(({ id }) => id));
          throw error;
        });
        return instant;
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
    const captures = new Map<Member, StillFiles>();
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
