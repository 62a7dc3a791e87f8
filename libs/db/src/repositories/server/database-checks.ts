import type { View } from '../../store/store.js';

/** What SQLite finds wrong with the pages of this replica. */
export const fileDamage = (view: View): string[] =>
  view
    .all<{ quick_check: string }>('PRAGMA quick_check(10)')
    .map((row) => row.quick_check)
    .filter((text) => text !== 'ok');

/** Rows whose foreign key has no parent, counted by table. */
export function danglingRows(view: View): { readonly table: string; readonly parent: string; readonly count: number }[] {
  return view.all('SELECT "table", parent, count(*) AS count FROM pragma_foreign_key_check GROUP BY 1, 2');
}
