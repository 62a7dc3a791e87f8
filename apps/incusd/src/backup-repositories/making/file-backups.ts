import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { hasChangedLittle } from '@incus/drivers/restic/changed-files.js';
import { type FilesOrder, type SavedSnapshot, saveFiles } from '@incus/drivers/restic/save-files.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { refOf } from '../../storage/volume-names.js';
import { asDraft } from '../core/backup-labels.js';
import type { Subject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { type Description, SubjectDescriptions } from './subject-descriptions.js';
import { SubjectHolds } from './subject-holds.js';

/** With fewer changes, a pass ahead of the frozen one would hardly shorten the freeze. */
const LITTLE_BYTES = 32 * 1024 ** 2;
const SHORT_FREEZE_MS = 10_000;
const FREEZE_MS_MAX = 300_000;

class FrozenTooLong extends Fault {
  constructor(limitMs: number) {
    super(
      'unavailable',
      `The backup kept an instance frozen for ${limitMs / 1000} s. Use a pool with snapshots, or set backups.quiesce=false`,
    );
  }
}

/** Backs up containers and the custom volumes that hold files. */
@Injectable()
export class FileBackups {
  constructor(
    @Inject(SubjectDescriptions) private readonly descriptions: SubjectDescriptions,
    @Inject(SubjectHolds) private readonly holds: SubjectHolds,
  ) {}

  async save(subject: Subject, order: BackupOrder): Promise<SavedSnapshot> {
    const described = this.descriptions.of(subject);
    const { driver, spec } = described.pool;
    await driver.volumes.activate(spec, refOf(described.volume));
    await requireNoChildren(described.pool, refOf(described.volume));
    return (await driver.snapshots.canCapture(spec)) ? this.fromCapture(subject, order) : this.inPlace(described, order);
  }

  private async fromCapture(subject: Subject, order: BackupOrder): Promise<SavedSnapshot> {
    const { described, capture } = await this.holds.inTurn(subject, async () => {
      const now = this.descriptions.of(subject);
      const { driver, spec } = now.pool;
      const take = () => driver.snapshots.capture(spec, refOf(now.volume), order.signal);
      // As for a snapshot. A container on btrfs may have subvolumes, which are cloned one by one.
      const freezes = subject.kind === 'instance' && quiesces(now) && !(await driver.snapshots.areAtomic(spec));
      return { described: now, capture: await (freezes ? this.holds.frozen(order.caller, now.subject, take) : take()) };
    });
    if (capture === undefined) throw new Fault('internal', 'The pool made no snapshot');
    try {
      return await saveFiles(order.restic, { ...filesOrder(described, order), directory: capture.path, source: 'still' });
    } finally {
      await capture.release();
    }
  }

  /** A snapshot would be a whole copy. So a draft takes the data while the guest runs, and the backup only what has changed since. */
  private async inPlace(described: Description, order: BackupOrder): Promise<SavedSnapshot> {
    const common = filesOrder(described, order);
    const { previousAt, full, signal } = order;
    if (!full && previousAt !== undefined && (await hasChangedLittle(common.directory, new Date(previousAt), LITTLE_BYTES, signal))) {
      try {
        return await this.held(described.subject, order, SHORT_FREEZE_MS);
      } catch (error) {
        if (!(error instanceof FrozenTooLong)) throw error;
      }
    }
    const draft = await saveFiles(order.restic, { ...common, labels: asDraft(common.labels), source: 'changing' });
    const saved = await this.held(described.subject, { ...order, full: false }, FREEZE_MS_MAX);
    return { ...saved, added: saved.added + draft.added };
  }

  private held(subject: Subject, order: BackupOrder, limitMs: number): Promise<SavedSnapshot> {
    const described = this.descriptions.of(subject);
    const { here, areElsewhere } = this.holds.writers(described.subject);
    const late = new AbortController();
    // Nothing is held while restic waits for a lock.
    const around = (attempt: () => Promise<void>): Promise<void> =>
      this.holds.inTurn(subject, async () => {
        const now = this.descriptions.of(subject);
        if (!quiesces(described) || this.holds.writers(now.subject).here.length === 0) return attempt();
        const timer = setTimeout(() => late.abort(new FrozenTooLong(limitMs)), limitMs);
        await this.holds.frozen(order.caller, now.subject, attempt).finally(() => clearTimeout(timer));
      });
    const source = areElsewhere || !quiesces(described) ? 'changing' : here.length > 0 ? 'frozen' : 'still';
    const signal = AbortSignal.any([order.signal, late.signal]);
    return saveFiles(order.restic, { ...filesOrder(described, order), source, around, signal });
  }
}

export const quiesces = ({ subject }: Pick<Description, 'subject'>): boolean => !isFalse(subject.config['backups.quiesce']);

const filesOrder = ({ pool, volume, labels, index }: Description, { full, progress, signal }: BackupOrder): Omit<FilesOrder, 'source'> => ({
  directory: pool.driver.volumes.path(pool.spec, refOf(volume)),
  ...{ labels, index, full, signal, onProgress: progress.step('Backing up files'), onLocked: progress.onLocked },
});
