import { type CapturedChange, capturedTables, type CellValue } from './capture.js';
import type { Connection, SqlValue } from '../sqlite/connection.js';

type Row = Readonly<Record<string, CellValue>>;

/** What applying and comparing rows needs to know of a table, read from the schema. */
interface TableFacts {
  readonly columns: ReadonlySet<string>;
  /** The columns that tell its rows apart; all of them where there is no primary key. */
  readonly key: readonly string[];
  /** Whether its `id` is drawn by SQLite where a row is inserted, and nobody refers to it. Such an id is not part of what members compare. */
  readonly hasLooseId: boolean;
  readonly parents: readonly Parent[];
}

/** A row is deleted with the row of `parent` whose `id` is in its `column`. */
interface Parent {
  readonly column: string;
  readonly parent: string;
}

const PARENTS = `SELECT "from" AS column, "table" AS parent FROM pragma_foreign_key_list(?)
  WHERE on_delete = 'CASCADE' AND IFNULL("to", 'id') = 'id'`;

export class Tables {
  private readonly facts: ReadonlyMap<string, TableFacts>;

  constructor(connection: Connection) {
    const names = capturedTables(connection);
    const referred = new Set(
      names.flatMap((name) =>
        connection.all<{ table: string }>('SELECT "table" FROM pragma_foreign_key_list(?)', name).map((row) => row.table),
      ),
    );
    this.facts = new Map(
      names.map((name) => {
        const columns = connection.all<{ name: string; pk: number }>('SELECT name, pk FROM pragma_table_info(?)', name);
        const key = columns.filter((column) => column.pk > 0).map((column) => column.name);
        return [
          name,
          {
            columns: new Set(columns.map((column) => column.name)),
            key: key.length > 0 ? key : columns.map((column) => column.name),
            hasLooseId: key.length === 1 && key[0] === 'id' && !referred.has(name),
            parents: connection.all<Parent>(PARENTS, name),
          },
        ];
      }),
    );
  }

  keyOf(table: string): readonly string[] {
    return this.facts.get(table)?.key ?? [];
  }

  parentsOf(table: string): readonly Parent[] {
    return this.facts.get(table)?.parents ?? [];
  }

  /** The row without what may differ where the same work runs again. */
  comparable(table: string, row: Row | undefined): Row | undefined {
    if (row === undefined || this.facts.get(table)?.hasLooseId !== true) return row;
    const { id: _id, ...rest } = row;
    return rest;
  }

  /** Names of the rows that were changed; two changes of one row have one of them in common. */
  rowsOf(changes: readonly CapturedChange[]): Set<string> {
    return new Set(
      changes.map(({ table, before, after }) => {
        const row = before ?? after ?? {};
        return JSON.stringify([table, ...(this.facts.get(table)?.key ?? []).map((column) => row[column])]);
      }),
    );
  }

  insertion(table: string, row: Row): { readonly sql: string; readonly params: SqlValue[] } | undefined {
    const columns = this.known(table, row);
    if (columns === undefined) return undefined;
    const names = columns.map((column) => `"${column}"`).join(', ');
    return {
      sql: `INSERT INTO main."${table}" (${names}) VALUES (${columns.map(() => '?').join(', ')})`,
      params: columns.map((column) => row[column] ?? null),
    };
  }

  deletion(table: string, row: Row): { readonly sql: string; readonly params: SqlValue[] } | undefined {
    const facts = this.facts.get(table);
    if (facts === undefined || this.known(table, row) === undefined) return undefined;
    return { sql: `DELETE FROM main."${table}" WHERE ${where(facts.key)}`, params: facts.key.map((column) => row[column] ?? null) };
  }

  update(table: string, before: Row, after: Row): { readonly sql: string; readonly params: SqlValue[] } | undefined {
    const facts = this.facts.get(table);
    const columns = this.known(table, after)?.filter((column) => before[column] !== after[column]);
    if (facts === undefined || columns === undefined || this.known(table, before) === undefined) return undefined;
    const set =
      columns.length === 0 ? `"${facts.key[0] ?? ''}" = "${facts.key[0] ?? ''}"` : columns.map((column) => `"${column}" = ?`).join(', ');
    return {
      sql: `UPDATE main."${table}" SET ${set} WHERE ${where(facts.key)}`,
      params: [...columns.map((column) => after[column] ?? null), ...facts.key.map((column) => before[column] ?? null)],
    };
  }

  /** The row's columns if the table has them all: names from a log entry go into SQL only when the schema knows them. */
  private known(table: string, row: Row): string[] | undefined {
    const facts = this.facts.get(table);
    const columns = Object.keys(row);
    return facts !== undefined && columns.every((column) => facts.columns.has(column)) ? columns : undefined;
  }
}

const where = (key: readonly string[]): string => key.map((column) => `"${column}" IS ?`).join(' AND ');
