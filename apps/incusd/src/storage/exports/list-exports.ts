import type { BackupRecord } from '@incus/db/repositories/storage/exports.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { ExportPlace } from '../core/export-place.js';
import type { ExportKind } from './export-kind.js';

export interface FoundExport {
  readonly kind: ExportKind;
  readonly backup: BackupRecord;
  readonly project: string;
  readonly place: ExportPlace;
  /** For people: `default/web1/backup0`. */
  readonly shown: string;
  readonly mayBeElsewhere: boolean;
}

export function listExports(
  view: View,
  kinds: readonly ExportKind[],
  memberId: number,
  isWanted: (backup: BackupRecord) => boolean,
): FoundExport[] {
  return kinds.flatMap((kind) =>
    kind.table
      .ofMember(view, memberId)
      .filter(isWanted)
      .map((backup) => {
        const owner = kind.owner(view, backup.ownerId);
        const mayBeElsewhere = kind.changesMember?.(owner) === true;
        return {
          kind,
          backup,
          mayBeElsewhere,
          project: owner.project,
          place: kind.place(owner),
          shown: `${kind.shown(owner)}/${backup.name}`,
        };
      }),
  );
}
