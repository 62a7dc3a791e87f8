import { type CapturedChange, capturedTables } from '@incus/db/store/capture.js';
import { Connection } from '@incus/db/sqlite/connection.js';
import type { Commit } from '@incus/db/store/store.js';

/** The rows of each table as texts, in one order. */
export type Tables = ReadonlyMap<string, readonly string[]>;

/** Those of the replica's bookkeeping that all members have alike. */
const BOOKKEEPING = ['commits', 'refusals', 'sqlite_sequence', 'schema'];

export function tablesOf(path: string): Tables {
  const connection = Connection.open(path, { readonly: true });
  try {
    const names = [...capturedTables(connection), ...BOOKKEEPING];
    return new Map(
      names.map((name) => [
        name,
        connection
          .all(`SELECT * FROM "${name}"`)
          .map((row) => JSON.stringify(row))
          .toSorted(),
      ]),
    );
  } finally {
    connection.close();
  }
}

/** @returns Where what the feed tells, done to `initial`, does not give `final`. */
export function applyFeed(initial: Tables, commits: readonly Commit[], final: Tables): string | undefined {
  const tables = new Map([...initial].map(([name, rows]) => [name, new Set(rows)]));
  for (const { revision, changes } of commits) {
    for (const change of changes) {
      const detail = apply(tables.get(change.table), change);
      if (detail !== undefined) return `revision ${revision} ${detail} in ${change.table}`;
    }
  }
  for (const [name, rows] of tables) {
    if (BOOKKEEPING.includes(name)) continue;
    if (JSON.stringify([...rows].toSorted()) !== JSON.stringify(final.get(name))) return `the feed leads to another ${name}`;
  }
  return undefined;
}

function apply(rows: Set<string> | undefined, { before, after }: CapturedChange): string | undefined {
  if (rows === undefined) return 'changes what is not there';
  if (before !== undefined && !rows.delete(JSON.stringify(before))) return `takes ${JSON.stringify(before)} away, which is not`;
  if (after === undefined) return undefined;
  if (rows.has(JSON.stringify(after))) return `adds ${JSON.stringify(after)}, which is there already`;
  rows.add(JSON.stringify(after));
  return undefined;
}
