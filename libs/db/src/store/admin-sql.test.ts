import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runSql } from './admin-sql.js';
import { Connection } from '../sqlite/connection.js';

let dir: string;
let connection: Connection;

beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'incus-ts-sql-'));
  connection = Connection.open(join(dir, 'x.db'), { readonly: false });
  runSql(connection, "CREATE TABLE t (name TEXT); INSERT INTO t VALUES ('foo'), ('bar')");
});
afterAll(() => {
  connection.close();
  rmSync(dir, { recursive: true, force: true });
});

test('texts in double quotes are texts where no column is called so', () => {
  expect(runSql(connection, 'SELECT name FROM t WHERE name = "foo"')[0]?.rows).toEqual([['foo']]);
  expect(runSql(connection, 'SELECT "name" FROM t WHERE name IN ("bar", "x")')[0]?.rows).toEqual([['bar']]);
  expect(() => runSql(connection, 'SELECT nope FROM t')).toThrow('no such column: nope');
});
