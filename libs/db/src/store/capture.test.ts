import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { migrations } from '../migrations/all.js';
import { type CapturedChange, type CellValue, takeCaptured } from './capture.js';
import { Replica } from './replica.js';
import { Tables } from './table-facts.js';
import { encodeCommand } from './write-set.js';
import { sampleOf } from '../../../../test/fixtures/sample.js';

/** The replica's own, on purpose named a second time: whoever takes a table out of the capture has to say so here as well. */
const BOOKKEEPING = ['commits', 'refusals', 'replica', 'schema'];

interface Column {
  readonly name: string;
  readonly type: string;
  readonly pk: number;
}
interface ForeignKey {
  readonly table: string;
  readonly from: string;
  readonly to: string;
  readonly on_delete: string;
}

let folder: string;
let replica: Replica;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-capture-'));
  replica = await Replica.open(join(folder, 'db.bin'));
});

afterEach(async () => {
  await replica.close();
  rmSync(folder, { recursive: true });
});

const all = <R>(sql: string, ...params: string[]): R[] => replica.writer.all<R>(sql, ...params);
const tables = (): string[] =>
  all<{ name: string }>("SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*' ORDER BY name").map(
    (row) => row.name,
  );
const replicated = (): string[] => tables().filter((table) => !BOOKKEEPING.includes(table));
const columnsOf = (table: string): Column[] => all('SELECT name, type, pk FROM pragma_table_info(?)', table);
const foreignKeysOf = (table: string): ForeignKey[] =>
  all('SELECT "table", "from", "to", on_delete FROM pragma_foreign_key_list(?)', table);

/** As members take them: from the log. */
function takeSteps(upTo: number): void {
  for (const { version } of migrations.filter((step) => step.version <= upTo)) {
    const { logIndex, revision } = replica.recorded;
    replica.applier.apply([encodeCommand({ kind: 'schema', version, nowMs: 0 })], logIndex + 1, revision);
  }
}

const newest = (): number => migrations.at(-1)?.version ?? 0;

/** Tables with one row only have it under a fixed key. */
const isSingle = (table: string): boolean =>
  /CHECK \(id = 1\)/.test(String(all<{ sql: string }>(`SELECT sql FROM sqlite_master WHERE name = '${table}'`)[0]?.sql));
/** The same in every row that refers to this table, so that one row in each makes a database in which everything fits. */
const idOf = (table: string): number => (isSingle(table) ? 1 : 1000 + tables().indexOf(table));

function exampleRow(table: string): Record<string, CellValue> {
  const foreignKeys = foreignKeysOf(table);
  return Object.fromEntries(
    columnsOf(table).map(({ name, type, pk }) => {
      const parent = foreignKeys.find((key) => key.from === name);
      if (parent !== undefined) return [name, idOf(parent.table)];
      if (pk > 0 && type === 'INTEGER') return [name, idOf(table)];
      return [name, type === 'INTEGER' ? 3 : `${name} of ${table}`];
    }),
  );
}

/** Outside of transactions nothing changes a replica. */
function inTransaction<T>(work: () => T): T {
  if (replica.writer.raw.inTransaction) return work();
  replica.writer.exec('BEGIN');
  try {
    return work();
  } finally {
    replica.writer.exec('COMMIT');
  }
}

const takeAll = (): CapturedChange[] => inTransaction(() => takeCaptured(replica.writer));

function insert(table: string, facts = new Tables(replica.writer)): Record<string, CellValue> {
  const row = exampleRow(table);
  const statement = facts.insertion(table, row);
  if (statement === undefined) throw new Error(`${table} is not a table that members share`);
  inTransaction(() => replica.writer.run(statement.sql, ...statement.params));
  return row;
}

function fill(): void {
  replica.writer.exec('PRAGMA foreign_keys = OFF');
  const facts = new Tables(replica.writer);
  for (const table of replicated()) insert(table, facts);
  expect(all('PRAGMA foreign_key_check')).toEqual([]);
  replica.writer.exec('PRAGMA foreign_keys = ON');
  takeAll();
}

const triggersOf = (table: string): string[] =>
  all<{ sql: string }>("SELECT sql FROM temp.sqlite_schema WHERE type = 'trigger' AND tbl_name = ? AND name GLOB 'capture_*'", table)
    .map(({ sql }) => / AFTER (\w+) ON main\./.exec(sql)?.[1] ?? sql)
    .toSorted();

function rollingBack(work: () => void): void {
  replica.writer.exec('BEGIN');
  try {
    work();
  } finally {
    replica.writer.exec('ROLLBACK');
  }
}

test.each([23, 24, 25])('an upgrade from schema %d changes the settings, and leaves no rows to the next transaction', (from) => {
  const keys = ['audit.max_records', 'cluster.healing_stalled_pools', 'instances.disk.later_mounts'];
  for (const version of [from, newest()])
    replica.applier.apply([encodeCommand({ kind: 'schema', version, nowMs: 0 })], replica.recorded.logIndex + 1, replica.recorded.revision);
  expect(all('SELECT key FROM config ORDER BY key')).toEqual(keys.map((key) => ({ key })));
  expect(takeCaptured(replica.writer)).toEqual([]);
});

test.each(sampleOf('steps', migrations))('after step $version of the schema every table is captured or bookkeeping', ({ version }) => {
  takeSteps(version);
  expect(tables()).toEqual(expect.arrayContaining(BOOKKEEPING));
  const expected = tables().map((table) => [table, BOOKKEEPING.includes(table) ? [] : ['DELETE', 'INSERT', 'UPDATE']]);
  expect(tables().map((table) => [table, triggersOf(table)])).toEqual(expected);
});

test('a table or column that appears later is captured as soon as the schema is read again', () => {
  takeSteps(newest());
  replica.writer.exec('CREATE TABLE later (id INTEGER PRIMARY KEY NOT NULL, name TEXT); ALTER TABLE config ADD COLUMN later TEXT');
  // This is what the tests here rest on: without reading the schema anew they would fail.
  expect(triggersOf('later')).toEqual([]);
  replica.applier.readSchema();
  expect(triggersOf('later')).toEqual(['DELETE', 'INSERT', 'UPDATE']);
  const row = insert('config');
  expect(row).toHaveProperty('later');
  expect(takeAll()).toEqual([{ table: 'config', before: undefined, after: row }]);
});

test('each insert, update and delete in each table is captured once, with every column', () => {
  takeSteps(newest());
  replica.writer.exec('PRAGMA foreign_keys = OFF');
  const facts = new Tables(replica.writer);
  for (const table of replicated()) {
    const row = insert(table, facts);
    const changed = { ...row };
    const column = columnsOf(table).findLast((one) => one.pk === 0)?.name ?? '';
    changed[column] = typeof row[column] === 'number' ? 4 : 'another';
    for (const statement of [facts.update(table, row, changed), facts.deletion(table, changed)])
      inTransaction(() => replica.writer.run(statement?.sql ?? '', ...(statement?.params ?? [])));
    expect(takeAll()).toEqual([
      { table, before: undefined, after: row },
      { table, before: row, after: changed },
      { table, before: changed, after: undefined },
    ]);
  }
});

// Nothing here writes so, but whoever sends SQL to the database may.
test('a row that makes way for another one (OR REPLACE) is captured as well', () => {
  takeSteps(newest());
  replica.writer.exec("DELETE FROM config; INSERT INTO config (id, key, value) VALUES (1, 'user.a', 'old')");
  takeAll();
  replica.writer.exec("INSERT OR REPLACE INTO config (id, key, value) VALUES (2, 'user.a', 'new')");
  expect(takeAll()).toEqual([
    { table: 'config', before: { id: 1, key: 'user.a', value: 'old' }, after: undefined },
    { table: 'config', before: undefined, after: { id: 2, key: 'user.a', value: 'new' } },
  ]);
});

test('what a cascade takes along is captured before the row that took it, whichever row that is', () => {
  takeSteps(newest());
  fill();
  const causes = new Set(replicated().flatMap((table) => foreignKeysOf(table).map((key) => key.table)));
  expect(causes.size).toBeGreaterThan(10);
  for (const cause of causes) {
    rollingBack(() => {
      replica.writer.run(`DELETE FROM "${cause}" WHERE id = ?`, idOf(cause));
      const captured = takeAll();
      expect(captured.at(-1)).toEqual({ table: cause, before: exampleRow(cause), after: undefined });
      for (const [at, change] of captured.entries())
        expect({ cause, late: dependantsAfter(captured, at, change) }).toEqual({ cause, late: [] });
      const direct = replicated().filter((table) => foreignKeysOf(table).some((key) => key.table === cause));
      expect(captured.map((change) => change.table)).toEqual(expect.arrayContaining(direct));
    });
  }
});

/** Tables that refer to the row deleted at this place and whose rows changed only after it. */
function dependantsAfter(captured: readonly CapturedChange[], at: number, change: CapturedChange): string[] {
  if (change.after !== undefined) return [];
  return captured
    .slice(at + 1)
    .map((later) => later.table)
    .filter((table) => foreignKeysOf(table).some((key) => key.table === change.table && ['CASCADE', 'SET NULL'].includes(key.on_delete)));
}

test('written row by row in that order, a cascade changes exactly the same rows elsewhere', () => {
  takeSteps(newest());
  fill();
  const facts = new Tables(replica.writer);
  const content = (): unknown => replicated().map((table) => [table, all(`SELECT * FROM "${table}"`)]);
  for (const cause of ['projects', 'nodes', 'nodes_failure_domains', 'images', 'profiles', 'storage_pools']) {
    let captured: CapturedChange[] = [];
    let expected: unknown;
    rollingBack(() => {
      replica.writer.run(`DELETE FROM "${cause}" WHERE id = ?`, idOf(cause));
      captured = takeAll();
      expected = content();
    });
    rollingBack(() => {
      for (const { table, before = {}, after } of captured) {
        const statement = after === undefined ? facts.deletion(table, before) : facts.update(table, before, after);
        // One row each: nothing was taken along that a later change means to delete itself.
        expect(replica.writer.run(statement?.sql ?? '', ...(statement?.params ?? [])).changes).toBe(1);
      }
      expect(content()).toEqual(expected);
    });
  }
});
