import Database from 'better-sqlite3';
import { Fault, ON_THIS_HOST } from '@incus/base/fault.js';
import { StatementCache } from './statement-cache.js';

export type SqlValue = string | number | bigint | Buffer | null;
export interface RunResult {
  readonly changes: number;
}

/** The bytes of the file header that say WAL, which a database in memory cannot have. */
const JOURNAL_FORMAT = [18, 20] as const;

/** @param serialized The bytes of a database, which are changed. */
export function databaseInMemory(serialized: Buffer): Database.Database {
  const raw = new Database(serialized.fill(1, ...JOURNAL_FORMAT));
  raw.pragma('foreign_keys = ON');
  return raw;
}

/** One SQLite connection with prepared-statement reuse. Synchronous: SQLite in this process has no other way to be. */
export class Connection {
  private readonly statements: StatementCache;

  constructor(readonly raw: Database.Database) {
    this.statements = new StatementCache((sql) => raw.prepare<SqlValue[]>(sql));
  }

  static open(path: string, options: { readonly readonly: boolean }): Connection {
    const raw = new Database(path, { readonly: options.readonly, timeout: 5000 });
    configure(raw, options.readonly);
    return new Connection(raw);
  }

  all<R>(sql: string, ...params: SqlValue[]): R[] {
    return this.prepare(sql).all(...params) as R[];
  }

  get<R>(sql: string, ...params: SqlValue[]): R | undefined {
    return this.prepare(sql).get(...params) as R | undefined;
  }

  run(sql: string, ...params: SqlValue[]): RunResult {
    return { changes: this.prepare(sql).run(...params).changes };
  }

  exec(sql: string): void {
    this.raw.exec(sql);
  }

  close(): void {
    this.statements.clear();
    this.raw.close();
  }

  /** A statement prepared once; the caller leaves it as it found it. */
  prepare(sql: string): Database.Statement<SqlValue[]> {
    return this.statements.get(sql);
  }
}

/**
 * A commit writes each page that it changed, and most change a few bytes of four pages. Half of SQLite's usual size halves what
 * a disk has to write, and lists are as fast; with a quarter they are slower.
 */
const PAGE_BYTES = 2048;

/** Rewrites a file with larger pages, made by an earlier version. SQLite changes their size only outside of WAL mode. */
export function useSmallPages(raw: Database.Database): void {
  if (raw.pragma('page_size', { simple: true }) === PAGE_BYTES) return;
  try {
    raw.pragma('journal_mode = DELETE');
    raw.pragma(`page_size = ${PAGE_BYTES}`);
    raw.exec('VACUUM');
  } catch (error) {
    // A full disk, or a damaged file that the first read reports: the pages stay as large as they were.
    if (sqliteCode(error) === undefined) throw error;
  }
}

/**
 * WAL lets readers go on beside the writer. Nothing waits for this file to be safe: of the replica the log is what
 * survives a power cut, and `synchronous=NORMAL` is enough for the file to be consistent after one.
 */
export function configure(raw: Database.Database, readonly: boolean): void {
  if (!readonly) raw.pragma('journal_mode = WAL');
  raw.pragma('synchronous = NORMAL');
  // Pages that change with every commit are written back once per checkpoint, and each waits for the disk: 16 MiB between them.
  if (!readonly) raw.pragma('wal_autocheckpoint = 4096');
  raw.pragma('foreign_keys = ON');
  // Otherwise rows that make way for others (OR REPLACE) go without a trigger, and so without being captured.
  raw.pragma('recursive_triggers = ON');
  raw.pragma('temp_store = MEMORY');
}

/** Failures that follow from what the replica holds, and so meet every member alike; a failing disk does not. */
export function isAboutState(error: unknown): boolean {
  const code = sqliteCode(error) ?? '';
  return code.startsWith('SQLITE_CONSTRAINT') || ['SQLITE_ERROR', 'SQLITE_MISMATCH', 'SQLITE_RANGE', 'SQLITE_TOOBIG'].includes(code);
}

/** The file is not what SQLite wrote: reading it further is pointless. */
export const isDamage = (error: unknown): boolean => /^SQLITE_(CORRUPT|NOTADB)/.test(sqliteCode(error) ?? '');

/** A full disk, in words for whoever wanted to change something; anything else as it is. */
export const noRoomOr = (error: unknown): unknown =>
  sqliteCode(error) === 'SQLITE_FULL'
    ? new Fault('unavailable', "The disk that holds this member's database is full", ON_THIS_HOST, { cause: error })
    : error;

/** SQLite's name for what went wrong. By its look: the class is of the realm that loaded the native module first. */
export function sqliteCode(error: unknown): string | undefined {
  const code = typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
  return typeof code === 'string' ? code : undefined;
}
