import { existsSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { copyFile, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Worker } from 'node:worker_threads';
import { Fault, messageOf } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import Database from 'better-sqlite3';
import { DataSource } from 'typeorm';
import { entities } from '../entities/all.js';
import { checkKnown, schemaVersion } from '../migrations/migrate.js';
import { Applier } from './applier.js';
import { configure, Connection, sqliteCode, useSmallPages } from '../sqlite/connection.js';
import { createHistory } from './history.js';
import { ReadCache } from './read-cache.js';
import { STORE_RULES, type StoreRules } from './rules.js';
import type { Revision } from './store.types.js';
import { Tracer } from './trace.js';

/** How far a replica is: the log entry it contains last, and the revision that made. */
export interface Recorded {
  readonly logIndex: number;
  readonly revision: Revision;
}

/**
 * The SQLite file with this member's copy of the database, and the connections to it. It can always be made again from
 * the log, so a file that cannot be read is put aside and begun anew.
 */
export class Replica {
  readonly writer: Connection;
  readonly reader: Connection;
  /** In front of {@link reader}. */
  readonly reads: ReadCache;
  readonly tracer: Tracer;
  readonly applier: Applier;

  private constructor(
    readonly path: string,
    /** Whose log it follows. */
    readonly cluster: string,
    readonly dataSource: DataSource,
    private readonly rules: StoreRules,
  ) {
    const driver = dataSource.driver as unknown as { readonly databaseConnection: Connection['raw'] };
    this.tracer = new Tracer(driver.databaseConnection);
    this.writer = new Connection(driver.databaseConnection);
    if (clusterOf(this.writer) === undefined) beginReplica(this.writer, cluster);
    this.applier = new Applier(this.writer, this.tracer, rules);
    this.applier.readSchema();
    this.reader = Connection.open(path, { readonly: true });
    this.reads = new ReadCache(this.reader);
  }

  /** Opens the file, or begins an empty one where there is none, or none of this cluster. */
  static async open(path: string, rules: StoreRules = STORE_RULES, cluster = ''): Promise<Replica> {
    await rm(incoming(path), { force: true });
    await putAsideIfUseless(path, cluster);
    const dataSource = new DataSource({
      type: 'better-sqlite3',
      database: path,
      entities,
      synchronize: false,
      migrationsRun: false,
      prepareDatabase: (connection: unknown) => {
        const raw = connection as Connection['raw'];
        useSmallPages(raw);
        configure(raw, false);
      },
    });
    await dataSource.initialize();
    return new Replica(path, cluster, dataSource, rules);
  }

  get recorded(): Recorded {
    const row = this.reader.get<{ revision: number; log_index: number }>('SELECT revision, log_index FROM replica');
    invariant(row !== undefined, 'the replica table has its row');
    return { logIndex: row.log_index, revision: row.revision };
  }

  /**
   * Copies the current state to a file of its own, on another thread, and syncs it.
   * @returns The last log entry in it.
   */
  async snapshotTo(path: string): Promise<number> {
    await rm(path, { force: true });
    await onAnotherThread(COPY, { from: this.path, to: path });
    await syncFile(path);
    const copy = Connection.open(path, { readonly: true });
    try {
      return copy.get<{ log_index: number }>('SELECT log_index FROM replica')?.log_index ?? 0;
    } finally {
      copy.close();
    }
  }

  /** The next start puts the file aside and makes another one from the log. */
  condemn(): void {
    writeFileSync(condemned(this.path), '');
  }

  /** Moves the write-ahead log into the main file, for tools that read the file alone. */
  checkpoint(): void {
    this.applier.takeBack();
    this.writer.raw.pragma('wal_checkpoint(TRUNCATE)');
  }

  async close(): Promise<void> {
    this.reader.close();
    await this.closeWriter();
  }

  private async closeWriter(): Promise<void> {
    try {
      this.checkpoint();
    } catch (error) {
      // The write-ahead log stays beside the file: the next start reads both, and a replacement deletes both.
      if (sqliteCode(error) !== 'SQLITE_FULL') throw error;
    }
    await this.dataSource.destroy();
  }

  /** Copies a snapshot beside this replica, for {@link replacedBy}. @returns False when the disk is full. */
  async receive(snapshot: string): Promise<boolean> {
    refuseNewer(snapshot, this.rules);
    try {
      await copyFile(snapshot, incoming(this.path));
      await syncFile(incoming(this.path));
      return true;
    } catch (error) {
      if (!['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
      await rm(incoming(this.path), { force: true });
      return false;
    }
  }

  /**
   * Closes this replica and gives the one that is made from the received snapshot, or the empty one. Reads go on meanwhile: the
   * old reader keeps the old file, which has no name any more, until the new replica is there.
   */
  async replacedBy(hasSnapshot: boolean, cluster: string): Promise<Replica> {
    const { path } = this;
    await this.closeWriter();
    // It was moved into the main file; one that stayed all the same would be played into the new one.
    for (const suffix of ['-wal', '-shm']) await rm(`${path}${suffix}`, { force: true });
    if (hasSnapshot) await rename(incoming(path), path);
    else await rm(path, { force: true });
    await syncFile(dirname(path));
    const replaced = await Replica.open(path, this.rules, cluster);
    this.reader.close();
    return replaced;
  }
}

const incoming = (path: string): string => `${path}.incoming`;
const condemned = (path: string): string => `${path}.condemned`;

/** What makes a SQLite file a replica, in an empty one. */
export function beginReplica(connection: Connection, cluster: string): void {
  connection.exec('BEGIN IMMEDIATE');
  connection.exec(
    'CREATE TABLE replica (id INTEGER PRIMARY KEY CHECK (id = 1), cluster TEXT NOT NULL, revision INTEGER NOT NULL, log_index INTEGER NOT NULL)',
  );
  connection.run('INSERT INTO replica (id, cluster, revision, log_index) VALUES (1, ?, 0, 0)', cluster);
  createHistory(connection);
  connection.exec('COMMIT');
}

/** Undefined: it is no replica. */
function clusterOf(connection: Connection): string | undefined {
  const isReplica =
    connection.get("SELECT 1 FROM pragma_table_info('replica') WHERE name = 'cluster'") !== undefined &&
    connection.get("SELECT 1 FROM main.sqlite_schema WHERE name = 'refusals'") !== undefined;
  return isReplica ? connection.get<{ cluster: string }>('SELECT cluster FROM replica')?.cluster : undefined;
}

/** @throws Fault `precondition` when the snapshot's schema is one that this program does not know. */
function refuseNewer(path: string, { migrations }: StoreRules): void {
  const connection = Connection.open(path, { readonly: true });
  try {
    checkKnown(schemaVersion(connection), migrations);
  } finally {
    connection.close();
  }
}

/** Damage that shows only later is met by whoever reads there; this finds files that are no database of ours, or were condemned. */
async function putAsideIfUseless(path: string, cluster: string): Promise<void> {
  let reason = existsSync(condemned(path)) ? 'damaged' : undefined;
  try {
    const raw = new Database(path, { readonly: true, fileMustExist: true });
    try {
      const connection = new Connection(raw);
      const isEmpty = connection.get('SELECT 1 FROM main.sqlite_schema') === undefined;
      if (!isEmpty && clusterOf(connection) !== cluster) reason = 'not a replica of this cluster';
    } finally {
      raw.close();
    }
  } catch (error) {
    // No file: nothing to put aside.
    if (sqliteCode(error) === 'SQLITE_CANTOPEN') return;
    reason = messageOf(error);
  }
  if (reason === undefined) return;
  for (const suffix of ['-wal', '-shm']) await rm(`${path}${suffix}`, { force: true });
  await rename(path, `${path}.damaged`);
  await rm(condemned(path), { force: true });
}

async function syncFile(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Text, because a thread needs a file of its own otherwise, and a bundled daemon has only one. */
const COPY = `
  const { workerData } = require('node:worker_threads');
  const Database = require(workerData.sqlite);
  const database = new Database(workerData.from, { readonly: true, fileMustExist: true });
  database.prepare('VACUUM INTO ?').run(workerData.to);
  database.close();
`;

function onAnotherThread(code: string, data: Readonly<Record<string, string>>): Promise<void> {
  const sqlite = createRequire(import.meta.url).resolve('better-sqlite3');
  return new Promise((resolve, reject) => {
    const worker = new Worker(code, { eval: true, workerData: { ...data, sqlite } });
    worker.once('error', (cause) => reject(new Fault('internal', 'The database cannot be copied', {}, { cause })));
    worker.once('exit', (status) => (status === 0 ? resolve() : reject(new Fault('internal', 'The copy of the database was cut short'))));
  });
}
