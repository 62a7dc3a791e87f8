import { copyFileSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import Database from 'better-sqlite3';
import type { SqlValue } from '../sqlite/connection.js';

/** The database of an LXD or of a stock Incus, in memory: what is read from it is one state. */
export class SourceDatabase {
  private constructor(private readonly database: Database.Database) {}

  /** @param sql As `lxd sql global .dump` prints it. @throws Fault `invalid`: it is no such dump. */
  static fromDump(sql: string): SourceDatabase {
    const database = new Database(':memory:');
    try {
      database.pragma('foreign_keys = OFF');
      database.exec(sql);
    } catch (error) {
      database.close();
      throw new Fault('invalid', `The database of the source cannot be read: ${messageOf(error)}`, {}, { cause: error });
    }
    return new SourceDatabase(database);
  }

  /**
   * Reads the database of a daemon that runs. Its own dump would not do: LXD 4.0 does not escape quotes in it, and later versions turn
   * a backslash before "n" into a line break.
   * @param select Runs a query there, and returns the first column of each row.
   */
  static async fromQueries(select: (query: string) => Promise<readonly string[]>): Promise<SourceDatabase> {
    const schema = await select("SELECT sql FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%'");
    const empty = SourceDatabase.fromDump(schema.join(';\n'));
    const inserts = empty.tables().map((table) => {
      const values = empty.columns(table).map((column) => `quote("${column}")`);
      return `SELECT 'INSERT INTO "${table}" VALUES (' || ${values.join(" || ',' || ")} || ')' AS line FROM "${table}"`;
    });
    empty.close();
    // One query sees one state.
    return SourceDatabase.fromDump([...schema, ...(await select(inserts.join(' UNION ALL ')))].join(';\n'));
  }

  /** What the source's daemon left behind when it stopped: SQLite, with a write-ahead log beside it. The files stay as they are. */
  static fromFile(path: string): SourceDatabase {
    if (!existsSync(path)) throw new Fault('not-found', `There is no database ${path}. Start the source once, and stop it again`);
    const folder = mkdtempSync(join(tmpdir(), 'incus-takeover-'));
    try {
      for (const suffix of ['', '-wal']) if (existsSync(`${path}${suffix}`)) copyFileSync(`${path}${suffix}`, join(folder, `db${suffix}`));
      const copy = new Database(join(folder, 'db'));
      // Read whole into memory: the copy goes now.
      copy.pragma('journal_mode = DELETE');
      const database = new Database(copy.serialize());
      copy.close();
      return new SourceDatabase(database);
    } catch (error) {
      throw new Fault('invalid', `${path} cannot be read: ${messageOf(error)}`, {}, { cause: error });
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  }

  has(table: string): boolean {
    return this.database.prepare("SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?").get(table) !== undefined;
  }

  tables(): string[] {
    const sql = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%' ORDER BY name";
    return this.all<{ name: string }>(sql).map(({ name }) => name);
  }

  columns(table: string): string[] {
    return this.all<{ name: string }>('SELECT name FROM pragma_table_info(?)', table).map(({ name }) => name);
  }

  /** Rows of a table; none where the source is of a version that has no such table. */
  rows(table: string): Readonly<Record<string, SqlValue>>[] {
    return this.has(table) ? this.all(`SELECT * FROM "${table}"`) : [];
  }

  all<R>(sql: string, ...params: SqlValue[]): R[] {
    return this.database.prepare(sql).all(...params) as R[];
  }

  close(): void {
    this.database.close();
  }
}
