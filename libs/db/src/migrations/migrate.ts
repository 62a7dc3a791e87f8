import { Fault } from '@incus/base/fault.js';
import type { Connection } from '../sqlite/connection.js';

/** One step of the schema. Steps are never edited once released: a database remembers only how far it got. */
export interface Migration {
  readonly version: number;
  readonly sql: string;
  /** Runs after `sql`, if the upgrade has begun at this version. */
  readonly sqlWhenFrom?: Readonly<Record<number, string>>;
  /** For `local.db`: this step and the later ones wait until the cluster has this schema version. Until then a member can go back. */
  readonly awaitsSchema?: number;
}

const SCHEMA_TABLE =
  'CREATE TABLE IF NOT EXISTS schema (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, version INTEGER NOT NULL, updated_at DATETIME NOT NULL, UNIQUE (version))';

/**
 * Applies what is missing, each step in its own transaction, and records it in `schema` (Incus' table, so that
 * `incus admin sql` shows what operators expect).
 * @param clusterSchema See {@link Migration.awaitsSchema}.
 * @throws Fault `precondition` when the database is newer than this program.
 */
export function migrate(connection: Connection, steps: readonly Migration[], nowMs: number, clusterSchema = 0): void {
  connection.exec(SCHEMA_TABLE);
  const at = schemaVersion(connection);
  checkKnown(at, steps);
  for (const step of steps.filter((candidate) => candidate.version > at)) {
    if ((step.awaitsSchema ?? 0) > clusterSchema) return;
    connection.exec('BEGIN IMMEDIATE');
    try {
      takeStep(connection, step, nowMs, at);
      connection.exec('COMMIT');
    } catch (error) {
      if (connection.raw.inTransaction) connection.exec('ROLLBACK');
      throw error;
    }
  }
}

/** @throws Fault `precondition` when a database is newer than this program. */
export function checkKnown(version: number, steps: readonly Migration[]): void {
  const newest = steps.at(-1)?.version ?? 0;
  if (version <= newest) return;
  throw new Fault('precondition', `The database has schema version ${version}, this program knows ${newest}: start a newer version`);
}

/** The last step taken; 0 in an empty database. */
export function schemaVersion(connection: Pick<Connection, 'get'>): number {
  const exists = connection.get("SELECT 1 FROM main.sqlite_schema WHERE type = 'table' AND name = 'schema'") !== undefined;
  return exists ? (connection.get<{ version: number | null }>('SELECT MAX(version) AS version FROM schema')?.version ?? 0) : 0;
}

/** Takes one step inside the caller's transaction. @param from The version before the first step of this upgrade. */
export function takeStep(connection: Connection, step: Migration, nowMs: number, from: number): void {
  connection.exec(SCHEMA_TABLE);
  connection.exec(step.sql + (step.sqlWhenFrom?.[from] ?? ''));
  connection.run('INSERT INTO schema (version, updated_at) VALUES (?, ?)', step.version, new Date(nowMs).toISOString());
}
