/** The values of `replication.members` that name a member which is replaced. */
import { replicationEntries } from '@incus/api/instances/replication-config.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import type { Tx, View } from '../../store/store.js';

/** Snapshots count too, because a restore brings their value back. */
const TABLES = ['profiles_config', 'applied_sets_config', 'instances_config', 'instances_snapshots_config'] as const;

export interface NamingRow {
  readonly table: (typeof TABLES)[number];
  readonly id: number;
}

const entriesOf = (value: string): string[] => replicationEntries({ [REPLICATION_MEMBERS]: value });

export const rowsNaming = (view: View, member: string): NamingRow[] =>
  TABLES.flatMap((table) =>
    view
      .all<{ id: number; value: string }>(
        `SELECT id, value FROM ${table} WHERE key = ? AND instr(value, ?) > 0`,
        REPLICATION_MEMBERS,
        member,
      )
      .filter(({ value }) => entriesOf(value).includes(member))
      .map(({ id }) => ({ table, id })),
  );

/** It skips a row that has changed since it was listed and no longer names the member. */
export function nameSuccessor(tx: Tx, rows: readonly NamingRow[], member: string, successor: string): void {
  for (const { table, id } of rows) {
    const row = tx.get<{ value: string }>(`SELECT value FROM ${table} WHERE id = ? AND key = ?`, id, REPLICATION_MEMBERS);
    const entries = entriesOf(row?.value ?? '');
    if (!entries.includes(member)) continue;
    const replaced = new Set(entries.map((entry) => (entry === member ? successor : entry)));
    tx.run(`UPDATE ${table} SET value = ? WHERE id = ?`, [...replaced].join(','), id);
  }
}
