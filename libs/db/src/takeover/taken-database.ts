import { rmSync } from 'node:fs';
import { Fault } from '@incus/base/fault.js';
import { migrate } from '../migrations/migrate.js';
import { migrations } from '../migrations/all.js';
import { Connection, type SqlValue } from '../sqlite/connection.js';
import { beginReplica } from '../store/replica.js';
import { copyCertificates } from './source-certificates.js';
import type { SourceDatabase } from './source-database.js';

/** Tables that are never copied: the store's own, and those whose name means something else in LXD. */
const OWN_TABLES =
  /^(replica|commits|refusals|schema|id_blocks|sqlite_.*|auth_.*|audit_.*|cluster_certificate|nodes_(identities|tokens|leases|former|fences|evacuations)|certificates(_.*)?|instances_moves)$/;

/** For columns that older versions do not have, where 0 and the empty text would be wrong. */
const MISSING: Readonly<Record<string, SqlValue>> = {
  'networks.state': 1,
  'networks_nodes.state': 1,
  'storage_pools.state': 1,
  'storage_pools_nodes.state': 1,
  'networks.project_id': 1,
};

/** Go's zero time and the epoch mean "never", and must not be read as expired. */
const NEVER = /^(0001-01-01|1970-01-01)[T ]00:00:00/;

interface Column {
  readonly name: string;
  readonly type: string;
  readonly notnull: number;
  readonly dflt_value: string | null;
  readonly pk: number;
}

/**
 * Writes a database of ours with all rows of LXD or a stock Incus, as a file for `incusd cluster restore-database`. Tables and columns have
 * the same names, so rows are copied with their ids, and a column that a later version adds is copied, too.
 * @param adjust Changes rows whose meaning differs, before the commit.
 */
export function writeTakenDatabase(path: string, source: SourceDatabase, nowMs: number, adjust: (taken: Connection) => void): void {
  for (const suffix of ['', '-wal', '-shm']) rmSync(`${path}${suffix}`, { force: true });
  const taken = Connection.open(path, { readonly: false });
  try {
    beginReplica(taken, '');
    migrate(taken, migrations, nowMs);
    taken.exec('PRAGMA foreign_keys = OFF; BEGIN IMMEDIATE');
    for (const table of tablesOf(taken)) copyTable(taken, source, table);
    copyCertificates(taken, source);
    adjust(taken);
    taken.exec('UPDATE replica SET revision = 1, log_index = 1');
    const dangling = taken.all<{ table: string; parent: string }>('PRAGMA foreign_key_check');
    if (dangling.length > 0) throw danglingRows(dangling);
    taken.exec('COMMIT');
    taken.raw.pragma('journal_mode = DELETE');
  } finally {
    taken.close();
  }
}

/** Tables of the source that have rows and no place in this version. */
export function foreignTables(source: SourceDatabase): string[] {
  const taken = Connection.open(':memory:', { readonly: false });
  try {
    migrate(taken, migrations, 0);
    const known = new Set(tablesOf(taken));
    return source.tables().filter((name) => !known.has(name) && source.all(`SELECT 1 FROM "${name}" LIMIT 1`).length > 0);
  } finally {
    taken.close();
  }
}

const tablesOf = (taken: Connection): string[] =>
  taken
    .all<{ name: string }>("SELECT name FROM main.sqlite_schema WHERE type = 'table'")
    .map(({ name }) => name)
    .filter((name) => !OWN_TABLES.test(name));

function copyTable(taken: Connection, source: SourceDatabase, table: string): void {
  // A table that the source lacks keeps the rows of a new installation.
  if (!source.has(table)) return;
  taken.run(`DELETE FROM "${table}"`);
  const columns = taken.all<Column>('SELECT name, type, "notnull", dflt_value, pk FROM pragma_table_info(?)', table);
  const there = new Set(source.columns(table));
  const wanted = columns.filter(({ name, ...column }) => there.has(name) || needsValue(`${table}.${name}`, column));
  const insert = `INSERT INTO "${table}" (${wanted.map(({ name }) => `"${name}"`).join(', ')}) VALUES (${wanted.map(() => '?').join(', ')})`;
  // An empty value means that the key is unset.
  const isConfig = there.has('key') && there.has('value');
  for (const row of source.rows(table)) {
    if (isConfig && (row['value'] ?? '') === '') continue;
    taken.run(insert, ...wanted.map((column) => valueOf(table, column, row)));
  }
}

const needsValue = (name: string, column: Omit<Column, 'name'>): boolean =>
  name in MISSING || (column.notnull === 1 && column.dflt_value === null && column.pk === 0);

function valueOf(table: string, { name, type, notnull }: Column, row: Readonly<Record<string, SqlValue>>): SqlValue {
  const given = row[name] ?? MISSING[`${table}.${name}`] ?? null;
  // Go stores JSON as bytes, and early versions stored times as seconds.
  if (given instanceof Uint8Array) return Buffer.from(given).toString();
  if (type === 'DATETIME' && typeof given === 'number') return dateOf(new Date(given * 1000).toISOString(), notnull === 1);
  if (type === 'DATETIME' && typeof given === 'string') return dateOf(given, notnull === 1);
  if (given !== null || notnull === 0) return given;
  return type === 'INTEGER' ? 0 : '';
}

/** Converts Go's time format to RFC 3339, and "never" to null where the column allows it. */
export function dateOf(text: string, isRequired: boolean): string | null {
  if (NEVER.test(text) && !isRequired) return null;
  const [, day, time, zone = 'Z'] = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d(?:\.\d+)?)\s*(Z|[+-]\d\d:?\d\d)?/.exec(text) ?? [];
  if (day === undefined || time === undefined) return text;
  return `${day}T${time}${/^[+-]00:?00$/.test(zone) ? 'Z' : zone}`;
}

function danglingRows(rows: readonly { readonly table: string; readonly parent: string }[]): Fault {
  const kinds = [...new Set(rows.map(({ table, parent }) => `${table} without ${parent}`))].join(', ');
  return new Fault(
    'precondition',
    `The source's database is inconsistent (${kinds}). Correct it there, with "lxd sql" or "incus admin sql"`,
  );
}
