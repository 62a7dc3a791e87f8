import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { cleanMappedPages, hasChangedLittle, markChangedFiles } from '@incus/drivers/restic/changed-files.js';
import { type FilesOrder, MissingParent, type SavedSnapshot, saveFiles } from '@incus/drivers/restic/save-files.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { clock } from '../../clock.js';
import { refOf } from '../../storage/core/volume-names.js';
import { afterDraft, asDraft } from '../core/backup-labels.js';
import type { Subject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { type Description, SubjectDescriptions } from './subject-descriptions.js';
import { SubjectHolds } from './subject-holds.js';

/** With fewer changes, a pass ahead of the frozen one would hardly shorten the freeze. */
const LITTLE_BYTES = 32 * 1024 ** 2;
const SHORT_HOLD_MS = 10_000;
const WATCH_MS = 2_000;
const FREEZE_MS_MAX = 300_000;

class HeldTooLong extends Fault {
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
    await requireNoChildren(described.pool, refOf(described.volume), 'Export it with --optimized-storage instead');
    return (await driver.snapshots.canCapture(spec)) ? this.fromCapture(subject, order) : this.inPlace(described, order);
  }

  private async fromCapture(subject: Subject, order: BackupOrder): Promise<SavedSnapshot> {
    const { described, capture } = await this.holds.locked(subject, async () => {
      const now = this.descriptions.of(subject);
      const { driver, spec } = now.pool;
      const take = () => driver.snapshots.capture(spec, refOf(now.volume), order.signal);
      // As for a snapshot. A container on btrfs may have subvolumes, which are cloned one by one.
      const freezes = subject.kind === 'instance' && quiesces(now) && !(await driver.snapshots.areAtomic(spec));
      return { described: now, capture: await (freezes ? this.holds.frozen(order.caller, now.subject, take) : take()) };
    });
    if (capture === undefined) throw new Fault('internal', 'The pool made no snapshot');
    try {
      return await saveOrBeginAnew(order, { ...filesOrder(described, order), directory: capture.path, source: 'still' });
    } finally {
      await capture.release();
    }
  }

  /** A snapshot would be a whole copy. So a draft takes the data while the guest runs, and the backup only what has changed since. */
  private async inPlace(described: Description, order: BackupOrder): Promise<SavedSnapshot> {
    const common = filesOrder(described, order);
    const { directory } = common;
    const { previousAt, parent, full, signal } = order;
    if (
      !full &&
      parent !== undefined &&
      previousAt !== undefined &&
      (await hasChangedLittle(directory, new Date(previousAt), LITTLE_BYTES, signal))
    ) {
      try {
        return await this.held(described.subject, order, undefined);
      } catch (error) {
        if (!(error instanceof HeldTooLong || error instanceof MissingParent)) throw error;
      }
    }
    const draftAt = clock.now();
    if (this.freezes(described)) await cleanMappedPages(directory, signal);
    const draft = await this.whileHere(described.subject, signal, (watched) =>
      saveOrBeginAnew(order, { ...common, labels: asDraft(common.labels), source: 'changing', signal: watched }),
    );
    const saved = await this.held(described.subject, { ...order, full: false, parent: draft.id }, { at: draftAt, added: draft.added });
    return { ...saved, added: saved.added + draft.added };
  }

  /** Ends `work` when the subject is deleted, renamed or moved. */
  private async whileHere<T>(subject: Subject, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const gone = new AbortController();
    const timer = clock.every(WATCH_MS, () => {
      try {
        this.descriptions.of(subject);
      } catch (error) {
        gone.abort(error);
      }
    });
    return work(AbortSignal.any([signal, gone.signal])).finally(() => clearInterval(timer));
  }

  /** @param draft What this pass builds on, and when that began. Undefined: it is only a short try without one. */
  private async held(subject: Subject, order: BackupOrder, draft: { at: Date; added: number } | undefined): Promise<SavedSnapshot> {
    const described = this.descriptions.of(subject);
    const common = filesOrder(described, order);
    const late = new AbortController();
    const signal = AbortSignal.any([order.signal, late.signal]);
    // Nothing is held while restic waits for a lock.
    const around = (attempt: () => Promise<void>): Promise<void> =>
      this.holds.locked(subject, async () => {
        const now = this.descriptions.of(subject);
        const freezes = this.freezes(now);
        const limitMs = draft === undefined ? SHORT_HOLD_MS : freezes ? FREEZE_MS_MAX : undefined;
        const timer = limitMs === undefined ? undefined : clock.after(limitMs, () => late.abort(new HeldTooLong(limitMs)));
        const work = async (): Promise<void> => {
          if (freezes) await cleanMappedPages(common.directory, signal);
          if (draft !== undefined && quiesces(now)) await markChangedFiles(common.directory, draft.at, signal);
          await attempt();
        };
        try {
          await (freezes ? this.holds.frozen(order.caller, now.subject, work) : work());
        } catch (error) {
          throw late.signal.aborted ? late.signal.reason : error;
        } finally {
          clearTimeout(timer);
        }
      });
    const mayChange = this.holds.writers(described.subject).areElsewhere || !quiesces(described);
    const source = mayChange ? 'changing' : this.freezes(described) ? 'frozen' : 'still';
    // Most of the flush happens before the freeze.
    if (source === 'frozen') await cleanMappedPages(common.directory, signal);
    const labels = draft === undefined ? common.labels : afterDraft(common.labels, draft.added);
    return saveFiles(order.restic, { ...common, labels, source, around, signal });
  }

  private freezes(described: Description): boolean {
    return quiesces(described) && this.holds.writers(described.subject).here.length > 0;
  }
}

const saveOrBeginAnew = ({ restic }: BackupOrder, files: FilesOrder): Promise<SavedSnapshot> =>
  saveFiles(restic, files).catch((error: unknown) => {
    if (!(error instanceof MissingParent)) throw error;
    return saveFiles(restic, { ...files, parent: undefined });
  });

export const quiesces = ({ subject }: Pick<Description, 'subject'>): boolean => !isFalse(subject.config['backups.quiesce']);

const filesOrder = (
  { pool, volume, labels, index }: Description,
  { full, parent, progress, signal }: BackupOrder,
): Omit<FilesOrder, 'source'> => ({
  directory: pool.driver.volumes.path(pool.spec, refOf(volume)),
  ...{ labels, index, full, parent, signal, onProgress: progress.step('Reading files'), onLocked: progress.onLocked },
});
