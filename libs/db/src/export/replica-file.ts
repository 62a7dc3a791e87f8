import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { Fault, messageOf } from '@incus/base/fault.js';
import Database from 'better-sqlite3';
import { migrations, OLDEST_SERVED_SCHEMA } from '../migrations/all.js';
import { migrate, schemaVersion } from '../migrations/migrate.js';
import { Connection, databaseInMemory } from '../sqlite/connection.js';
import type { View } from '../store/store.types.js';
import { viewOf } from '../store/views.js';

/** What tools do with a replica's file from outside, whether or not a daemon has it open. */

/**
 * Writes a compact copy of the database as of its last committed transaction: plain SQLite, for any program. It holds secrets,
 * so only its owner may read it.
 * @throws Fault `conflict`: `to` exists; `internal`: the file cannot be read.
 */
export function exportDatabase(path: string, to: string): void {
  if (existsSync(to)) throw new Fault('conflict', `${to} exists already`);
  const database = openReadOnly(path);
  let isCreated = false;
  try {
    // SQLite fills an empty file and keeps its mode.
    writeFileSync(to, '', { flag: 'wx', mode: 0o600 });
    isCreated = true;
    database.prepare('VACUUM INTO ?').run(to);
  } catch (error) {
    if (isCreated) rmSync(to, { force: true });
    throw new Fault('internal', `The database cannot be copied: ${messageOf(error)}`, { path }, { cause: error });
  } finally {
    database.close();
  }
}

/** Position of the last log entry that the replica contains. Undefined: it cannot be told, or not all of it can be read. */
export function recordedIndexIn(path: string): number | undefined {
  if (!existsSync(path)) return undefined;
  let database: Database.Database | undefined;
  try {
    database = openReadOnly(path);
    // What is to stand in for the log has to be whole.
    if (database.pragma('quick_check', { simple: true }) !== 'ok') return undefined;
    return (database.prepare('SELECT log_index AS at FROM replica').get() as { readonly at: number } | undefined)?.at;
  } catch {
    // Damaged, or from before there was a log: either way it does not say.
    return undefined;
  } finally {
    database?.close();
  }
}

/** Whether a log ever brought something into the replica. One that cannot be read counts: somebody may need what is left of it. */
export function isReplicaInUse(path: string): boolean {
  if (!existsSync(path)) return false;
  let database: Database.Database | undefined;
  try {
    database = openReadOnly(path);
    // A crash may have come before the first start had made it.
    if (database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'replica'").get() === undefined) return false;
    return database.prepare('SELECT 1 FROM replica WHERE log_index > 0').get() !== undefined;
  } catch {
    return true;
  } finally {
    database?.close();
  }
}

/** Runs reads on one state of a replica. @throws Fault `not-found` */
export function readReplicaFile<T>(path: string, read: (view: View) => T): T {
  if (!existsSync(path)) throw new Fault('not-found', 'There is no database', { path });
  const connection = Connection.open(path, { readonly: true });
  try {
    return connection.raw.transaction(() => read(viewOf(connection, 0)))();
  } finally {
    connection.close();
  }
}

/** As {@link readReplicaFile}, for queries that need a served schema. An older replica is migrated in memory, and its file stays as it is. */
export function readMigratedReplica<T>(path: string, nowMs: number, read: (view: View) => T): T {
  if (readReplicaFile(path, schemaVersion) >= OLDEST_SERVED_SCHEMA) return readReplicaFile(path, read);
  const copy = new Connection(databaseInMemory(bytesOf(path)));
  try {
    migrate(copy, migrations, nowMs);
    return read(viewOf(copy, 0));
  } finally {
    copy.close();
  }
}

function bytesOf(path: string): Buffer {
  const database = openReadOnly(path);
  try {
    return database.serialize();
  } finally {
    database.close();
  }
}

function openReadOnly(path: string): Database.Database {
  if (!existsSync(path)) throw new Fault('not-found', 'There is no database', { path });
  return new Database(path, { readonly: true, timeout: 5000 });
}
