import { closeSync, fdatasync, openSync } from 'node:fs';
import { promisify } from 'node:util';
import { sharedRead } from '@incus/base/shared-read.js';
import type { Connection } from '../sqlite/connection.js';

/** A row of `volume_intents`. All columns but `value` are its key. `core/changes/record-rows.ts` in the daemon gives them their meaning. */
export interface JournalRow {
  readonly pool: string;
  readonly project: string;
  readonly name: string;
  readonly type: string;
  readonly kind: string;
  readonly snapshot: string;
  readonly value: string;
}

export const journalKey = ({ pool, project, name, type, kind, snapshot }: JournalRow): readonly string[] => [
  pool,
  project,
  name,
  type,
  kind,
  snapshot,
];

/** The unfinished changes of this member. A write survives the daemon at once, and a power cut after {@link sync}. */
export class JournalTable {
  constructor(private readonly connection: Connection) {}

  /**
   * Flushes SQLite's write-ahead log in a worker thread: `synchronous = FULL` would block the daemon for that time.
   * SQLite holds no lock on that file, so closing it is safe.
   */
  readonly sync = sharedRead(async () => {
    const log = openSync(`${this.connection.raw.name}-wal`, 'r');
    try {
      await promisify(fdatasync)(log);
    } finally {
      closeSync(log);
    }
  });

  list(): JournalRow[] {
    return this.connection.all<JournalRow>('SELECT pool, project, name, type, kind, snapshot, value FROM volume_intents');
  }

  count(): number {
    return this.connection.get<{ count: number }>('SELECT count(*) AS count FROM volume_intents')?.count ?? 0;
  }

  /** Writes all rows or none. */
  put(...rows: readonly JournalRow[]): void {
    const sql = 'INSERT OR REPLACE INTO volume_intents (pool, project, name, type, kind, snapshot, value) VALUES (?, ?, ?, ?, ?, ?, ?)';
    this.connection.raw.transaction(() => {
      for (const row of rows) this.connection.run(sql, ...journalKey(row), row.value);
    })();
  }

  delete(row: JournalRow): void {
    const sql = 'DELETE FROM volume_intents WHERE pool = ? AND project = ? AND name = ? AND type = ? AND kind = ? AND snapshot = ?';
    this.connection.run(sql, ...journalKey(row));
  }
}
