import type { Connection } from '../sqlite/connection.js';

export type CellValue = string | number | null;

/** One row as it was and as it becomes. `before` undefined: insert. `after` undefined: delete. */
export interface CapturedChange {
  readonly table: string;
  readonly before: Readonly<Record<string, CellValue>> | undefined;
  readonly after: Readonly<Record<string, CellValue>> | undefined;
}

/** Bookkeeping of the replica itself: not part of what members agree on. */
const UNCAPTURED = new Set(['replica', 'commits', 'refusals', 'schema']);

export const isCaptured = (table: string): boolean => !UNCAPTURED.has(table) && !table.startsWith('sqlite_');

/**
 * TEMP triggers on every table write old and new rows into a TEMP table. They see changes made by foreign-key
 * cascades as well, and a ROLLBACK empties what they wrote.
 */
export function createCapture(connection: Connection): void {
  connection.exec('CREATE TEMP TABLE IF NOT EXISTS captured (seq INTEGER PRIMARY KEY, tbl TEXT NOT NULL, before TEXT, after TEXT)');
  const missing = new Set(capturedTables(connection).flatMap((table) => triggersOf(connection, table)));
  // Creating a trigger is slow, so those whose table has not changed stay. SQLite stores their text without the word TEMP.
  for (const { name, sql } of connection.all<{ name: string; sql: string }>(
    "SELECT name, sql FROM temp.sqlite_schema WHERE type = 'trigger' AND name GLOB 'capture_*'",
  ))
    if (!missing.delete(sql.replace('CREATE', 'CREATE TEMP'))) connection.exec(`DROP TRIGGER temp."${name}"`);
  for (const sql of missing) connection.exec(sql);
}

function triggersOf(connection: Connection, table: string): string[] {
  const columns = connection.all<{ name: string }>(`SELECT name FROM pragma_table_info(?)`, table).map((column) => column.name);
  const image = (side: 'OLD' | 'NEW'): string => `json_object(${columns.map((c) => `'${c}', ${side}."${c}"`).join(', ')})`;
  const trigger = (event: string, before: string, after: string): string =>
    `CREATE TEMP TRIGGER "capture_${event.toLowerCase()}_${table}" AFTER ${event} ON main."${table}" ` +
    `BEGIN INSERT INTO captured (tbl, before, after) VALUES ('${table}', ${before}, ${after}); END`;
  return [trigger('INSERT', 'NULL', image('NEW')), trigger('UPDATE', image('OLD'), image('NEW')), trigger('DELETE', image('OLD'), 'NULL')];
}

export function capturedTables(connection: Connection): string[] {
  return connection
    .all<{ name: string }>("SELECT name FROM main.sqlite_schema WHERE type = 'table' ORDER BY name")
    .map((row) => row.name)
    .filter(isCaptured);
}

/** The changes of the running transaction in the order they were made; forgets them. */
export function takeCaptured(connection: Connection): CapturedChange[] {
  const rows = connection.all<CapturedRow>('SELECT tbl, before, after FROM temp.captured ORDER BY seq');
  if (rows.length > 0) forgetCaptured(connection);
  return rows.map(changeOf);
}

/** The tables that the running transaction has changed so far. */
export const capturedTableNames = (connection: Connection): ReadonlySet<string> =>
  new Set(connection.all<{ tbl: string }>('SELECT DISTINCT tbl FROM temp.captured').map(({ tbl }) => tbl));

/** The changes that the running transaction has made to some tables so far. */
export const peekCaptured = (connection: Connection, tables: readonly string[]): CapturedChange[] =>
  connection
    .all<CapturedRow>(`SELECT tbl, before, after FROM temp.captured WHERE tbl IN (${tables.map(() => '?').join()}) ORDER BY seq`, ...tables)
    .map(changeOf);

interface CapturedRow {
  readonly tbl: string;
  readonly before: string | null;
  readonly after: string | null;
}

const changeOf = (row: CapturedRow): CapturedChange => ({ table: row.tbl, before: parseRow(row.before), after: parseRow(row.after) });

/** For changes that are known already. */
export const forgetCaptured = (connection: Connection): void => void connection.run('DELETE FROM temp.captured');

const parseRow = (json: string | null): CapturedChange['before'] =>
  json === null ? undefined : (JSON.parse(json) as Record<string, CellValue>);
