import { Inject, Injectable } from '@nestjs/common';
import type { BackupRecord } from '@incus/db/repositories/storage/exports.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../clock.js';
import { Loop } from '../../loop.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { Log } from '../../log.js';
import { OperationsService } from '../../operations/operations.service.js';
import { runScheduled } from '../../operations/scheduled-work.js';
import { StoreOf } from '../../store.port.js';
import type { ExportPlace } from '../core/export-place.js';
import { ExportFiles } from './export-files.js';
import type { ExportKind } from './export-kind.js';
import { Exports } from './exports.js';
import { Journal } from '../../changes/journal.js';

const HOUR_MS = 3600 * 1000;

interface Found {
  readonly kind: ExportKind;
  readonly backup: BackupRecord;
  readonly place: ExportPlace;
  /** For people: `default/web1/backup0`. */
  readonly shown: string;
  readonly mayBeElsewhere: boolean;
}

/** Removes leftovers of a crash at the start, and expired backups then and once an hour. */
@Injectable()
export class ExportSweeper {
  private kinds: readonly ExportKind[] = [];
  private readonly sweeps = new Loop(
    () => this.expire(clock.nowMs()),
    (err) => this.log.error({ err }, 'could not delete expired backups'),
  );
  private readonly stopping = new AbortController();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ExportFiles) private readonly files: ExportFiles,
    @Inject(Exports) private readonly exports: Exports,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
    @Inject(Journal) private readonly journal: Journal,
  ) {}

  /** Call after the recovery of instances and volumes, which moves their exports. */
  async start(kinds: readonly ExportKind[]): Promise<void> {
    this.kinds = kinds;
    try {
      await this.files.clearWorking();
      // The files may be under the other name of a pending rename or move.
      if (this.journal.list('instance-rename', 'instance-move', 'volume-rename').length === 0) await this.removeHalfMade();
    } catch (error) {
      // The backups may be on a volume whose pool is not mounted yet. Then a missing file proves nothing.
      this.log.error({ err: error }, 'could not run backup maintenance');
    }
    await this.sweeps.now();
    this.sweeps.every(HOUR_MS);
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.sweeps.stop();
  }

  /** Deletes expired backups one by one. A failure does not stop the others. */
  async expire(nowMs: number): Promise<void> {
    const isExpired = ({ expiresAt }: BackupRecord): boolean => expiresAt !== undefined && Date.parse(expiresAt) <= nowMs;
    const expired = await this.store.read((view) => this.list(view, isExpired));
    await runScheduled(this.operations, {
      description: 'Cleaning up expired backups',
      items: expired,
      name: ({ shown }) => shown,
      work: ({ kind, backup }) => this.exports.removeNow(undefined, kind, backup.ownerId, backup.name),
      stopping: this.stopping.signal,
    });
  }

  /** Deletes the rows of backups without a file in one transaction: the start waits for it, and there may be hundreds. */
  async removeHalfMade(): Promise<void> {
    const halfMade: Found[] = [];
    for (const found of await this.store.read((view) => this.list(view, () => true))) if (await this.hasNoFile(found)) halfMade.push(found);
    if (halfMade.length === 0) return;
    await this.store.transaction(async (tx) => {
      for (const { kind, backup } of halfMade) await kind.table.delete(tx, backup.id);
    });
    for (const { shown } of halfMade) this.log.warn({ backup: shown }, 'deleted a backup whose file is missing');
  }

  /** A file that cannot be examined keeps its backup, and does not stop the sweep of the others. */
  private async hasNoFile({ place, backup, shown, mayBeElsewhere }: Found): Promise<boolean> {
    if (mayBeElsewhere) return false;
    try {
      return !(await this.files.exists(place, backup.name));
    } catch (error) {
      this.log.error({ err: error, backup: shown }, 'could not examine the file of a backup');
      return false;
    }
  }

  private list(view: View, isWanted: (backup: BackupRecord) => boolean): Found[] {
    return this.kinds.flatMap((kind) =>
      kind.table
        .ofMember(view, this.thisMember.id)
        .filter(isWanted)
        .map((backup) => {
          const owner = kind.owner(view, backup.ownerId);
          const mayBeElsewhere = kind.changesMember?.(owner) === true;
          return { kind, backup, mayBeElsewhere, place: kind.place(owner), shown: `${kind.shown(owner)}/${backup.name}` };
        }),
    );
  }
}
