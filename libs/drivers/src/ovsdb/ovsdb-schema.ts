import type { OvsdbRow } from './ovsdb-values.js';

/** The parts of a schema that this client uses (RFC 7047, section 3.2). */
export interface OvsdbSchema {
  readonly version: string;
  readonly tables: Readonly<Record<string, { readonly columns: Readonly<Record<string, { readonly type: ColumnType }>> }>>;
}

type BaseType = string | { readonly type: string };
type ColumnType = string | { readonly key?: BaseType; readonly min?: number; readonly max?: number | 'unlimited' };

/** @returns The table's name if the schema lacks the table, otherwise the missing columns as `table.column`. */
export function missingColumns({ tables }: OvsdbSchema, table: string, wanted: readonly string[]): string[] {
  const columns = tables[table]?.columns;
  return columns === undefined ? [table] : wanted.filter((column) => columns[column] === undefined).map((column) => `${table}.${column}`);
}

/** Columns that can have several values, by table. */
export const manyValued = ({ tables }: OvsdbSchema): ReadonlyMap<string, ReadonlySet<string>> =>
  new Map(
    Object.entries(tables).map(([table, { columns }]) => {
      const many = Object.entries(columns).filter(([, { type }]) => typeof type === 'object' && (type.max ?? 1) !== 1);
      return [table, new Set(many.map(([column]) => column))];
    }),
  );

const DEFAULTS: Readonly<Record<string, boolean | number | string>> = { boolean: false, integer: 0, real: 0, string: '' };

/**
 * The default values of columns that always have exactly one value. The server omits them from new rows.
 * @param followed The columns that are followed.
 */
export const defaultsOf = ({ tables }: OvsdbSchema, table: string, followed: readonly string[]): OvsdbRow =>
  Object.fromEntries(
    followed.flatMap((column) => {
      const type = tables[table]?.columns[column]?.type ?? '';
      const { key = '', min = 1, max = 1 } = typeof type === 'string' ? { key: type } : type;
      const value = DEFAULTS[typeof key === 'string' ? key : key.type];
      return min !== 1 || max !== 1 || value === undefined ? [] : [[column, value]];
    }),
  );
