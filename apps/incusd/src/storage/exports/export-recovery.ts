import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { Journal } from '../../core/changes/journal.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { ExportFiles } from './export-files.js';
import type { ExportKind } from './export-kind.js';
import { type FoundExport, listExports } from './list-exports.js';

/** Removes the unfinished exports that a crash has left. */
@Injectable()
export class ExportRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ExportFiles) private readonly files: ExportFiles,
    @Inject(Journal) private readonly journal: Journal,
    @Log private readonly log: Log,
  ) {}

  /** Call after the recovery of instances and volumes, which moves their exports. */
  async run(kinds: readonly ExportKind[]): Promise<void> {
    try {
      await this.files.clearWorking();
      // The files may be under the other name of a pending rename or move.
      if (this.journal.list('instance-rename', 'instance-move', 'volume-rename').length === 0) await this.removeHalfMade(kinds);
    } catch (error) {
      // The backups may be on a volume whose pool is not mounted yet. Then a missing file proves nothing.
      this.log.error({ err: error }, 'could not run backup maintenance');
    }
  }

  /** Deletes the rows of backups without a file in one transaction: the start waits for it, and there may be hundreds. */
  async removeHalfMade(kinds: readonly ExportKind[]): Promise<void> {
    const halfMade: FoundExport[] = [];
    for (const found of await this.store.read((view) => listExports(view, kinds, this.thisMember.id, () => true)))
      if (await this.hasNoFile(found)) halfMade.push(found);
    if (halfMade.length === 0) return;
    await this.store.transaction(async (tx) => {
      for (const { kind, backup } of halfMade) await kind.table.delete(tx, backup.id);
    });
    for (const { shown } of halfMade) this.log.warn({ backup: shown }, 'deleted a backup whose file is missing');
  }

  /** A file that cannot be examined keeps its backup, and does not stop the sweep of the others. */
  private async hasNoFile({ place, backup, shown, mayBeElsewhere }: FoundExport): Promise<boolean> {
    if (mayBeElsewhere) return false;
    try {
      return !(await this.files.exists(place, backup.name));
    } catch (error) {
      this.log.error({ err: error, backup: shown }, 'could not examine the file of a backup');
      return false;
    }
  }
}
