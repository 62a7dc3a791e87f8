import type Database from 'better-sqlite3';
import { DataSource } from 'typeorm';
import { entities } from '../entities/all.js';
import { Connection, databaseInMemory } from '../sqlite/connection.js';
import { highestKey } from './id-allocator.js';
import type { Store } from './store.js';
import type { Revision, Tx, View } from './store.types.js';
import { txOf, viewOf } from './views.js';

/** What a service needs of the store, if it can also work on a {@link Rehearsal}. */
export type Tables = Pick<Store, 'read' | 'readNow' | 'transaction' | 'revision'>;

/** A copy of the database in memory, for trying changes with all their checks. Nobody else sees it. Its transactions must not overlap. */
export class Rehearsal implements Tables {
  /** Below zero, so that nothing takes a state of the copy for one of the store. */
  revision: Revision = -1;

  private constructor(
    private readonly dataSource: DataSource,
    private readonly writer: Connection,
  ) {}

  static async of(store: Pick<Store, 'serialize'>): Promise<Rehearsal> {
    const raw = databaseInMemory(store.serialize());
    // TypeORM calls its driver with `new`.
    const driver = function opened(): Database.Database {
      return raw;
    };
    const dataSource = new DataSource({ type: 'better-sqlite3', database: ':memory:', driver, entities });
    return new Rehearsal(await dataSource.initialize(), new Connection(raw));
  }

  async read<T>(work: (view: View) => T): Promise<T> {
    return this.readNow(work);
  }

  readNow<T>(work: (view: View) => T): T {
    return work(viewOf(this.writer, this.revision));
  }

  async transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    const { dataSource, writer } = this;
    const taken = new Map<string, number>();
    const nextId = (table: string): number => {
      const id = Math.max(taken.get(table) ?? 0, highestKey(writer, table)) + 1;
      taken.set(table, id);
      return id;
    };
    writer.run('BEGIN');
    try {
      const isOver = (): boolean => !writer.raw.inTransaction;
      const result = await work(txOf({ writer, dataSource }, this.revision, { events: [], location: undefined, nextId, isOver }));
      writer.run('COMMIT');
      return result;
    } finally {
      if (writer.raw.inTransaction) writer.run('ROLLBACK');
      this.revision--;
    }
  }

  close(): Promise<void> {
    return this.dataSource.destroy();
  }
}
