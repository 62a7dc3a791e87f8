/** The deletions and renames that OpenFGA has not been told yet. It keeps grants by name, so they would pass to the next object. */
import { openFgaSettings } from '@incus/api/server/openfga-settings.js';
import type { CommitCheck, Tx, View } from '../../store/store.types.js';
import { hasTable } from '../core/has-table.js';
import { type EndedName, namesEndedBy, TABLES_OF_NAMES } from '../core/named-objects.repository.js';
import { readSettings } from '../server/server-config.repository.js';

export const FORMER_NAMES = 'former_names';

export interface FormerName extends EndedName {
  readonly id: number;
}

type Row = Record<'type' | 'project' | 'name', string> & Record<'newProject' | 'newName', string | null> & { readonly id: number };

export const GRANTS_STAY_WITH_OBJECTS: CommitCheck = {
  tables: TABLES_OF_NAMES,
  isNeeded: (view) => openFgaSettings(readSettings(view)) !== undefined && hasTable(view, FORMER_NAMES),
  run(before, tx, changes) {
    for (const { former, successor } of changes.flatMap((change) => namesEndedBy(before, tx, change)))
      tx.run(
        'INSERT INTO former_names (type, project, name, new_project, new_name) VALUES (?, ?, ?, ?, ?)',
        ...[former.type, former.project, former.name, successor?.project ?? null, successor?.name ?? null],
      );
  },
};

/** In the order of their commits. */
export function listFormerNames(view: View): FormerName[] {
  if (!hasTable(view, FORMER_NAMES)) return [];
  const rows = view.all<Row>(
    'SELECT id, type, project, name, new_project AS newProject, new_name AS newName FROM former_names ORDER BY id',
  );
  return rows.map(({ id, newProject, newName, ...former }) => ({
    id,
    former,
    successor: newProject === null || newName === null ? undefined : { type: former.type, project: newProject, name: newName },
  }));
}

export const deleteFormerName = (tx: Tx, id: number): void => void tx.run('DELETE FROM former_names WHERE id = ?', id);
