import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { PATIENCE, Replicas } from '../../../../test/fixtures/replicas.js';
import { until } from '../../../../test/fixtures/until.js';
import { LocalStore } from '../local/local-store.js';
import { schemaVersion } from '../migrations/migrate.js';
import { STORE_RULES } from './rules.js';
import { followSchemaLocally } from './schema-watch.js';
import type { Store, Tx } from './store.js';

const NEXT = {
  version: STORE_RULES.migrations.length + 1,
  sql: 'CREATE TABLE newer (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, value TEXT NOT NULL)',
};
/** Of the next version of the program. */
const SUCCESSOR = { ...STORE_RULES, migrations: [...STORE_RULES.migrations, NEXT] };
/** Of a version that cannot serve on today's schema. */
const RULES = { ...SUCCESSOR, oldestServed: NEXT.version };

let replicas: Replicas;
let failures: string[];

beforeEach(async () => {
  failures = [];
  replicas = await Replicas.start({ onFatal: (member, { kind, message }) => void failures.push(`${member}: ${kind}: ${message}`) });
  await replicas.enroll(['alpha', 'beta', 'gamma']);
});

afterEach(async () => {
  await replicas.dispose();
});

const isThere = (view: Pick<Tx, 'get'>): boolean => view.get("SELECT 1 FROM sqlite_schema WHERE name = 'newer'") !== undefined;
const write = (store: Store | undefined): Promise<void> | undefined =>
  store?.transaction(async (tx) => void tx.run("INSERT INTO newer (value) VALUES ('x')"));
const expectSame = async (): Promise<void> => expect(new Set(await replicas.contents()).size).toBe(1);

const stepOnAll = (): Promise<unknown> =>
  until(() => replicas.stores.every((store) => store.schemaVersion === NEXT.version), 10_000, 'the step on every member');
const declared = (): Promise<number[] | undefined> | undefined =>
  replicas.stores[0]?.read((view) => view.all<{ schema: number }>('SELECT schema FROM nodes ORDER BY id').map(({ schema }) => schema));
const untilDeclared = (...schemas: number[]): Promise<unknown> =>
  until(async () => String(await declared()) === String(schemas), 10_000, `the declarations ${String(schemas)}`);
const [OLD, NEW] = [NEXT.version - 1, NEXT.version];

test('an upgraded member serves on the old schema, and the step is taken when the last member declares it', async () => {
  for (const at of [0, 1]) {
    const store = await replicas.restart(at, SUCCESSOR);
    await store.transaction(async (tx) => void tx.run("UPDATE nodes SET description = 'served' WHERE id = ?", at + 1));
    expect(store.schemaVersion).toBe(OLD);
  }
  await untilDeclared(NEW, NEW, OLD);
  await replicas.restart(2, SUCCESSOR);
  await stepOnAll();
  await write(replicas.stores[0]);
  await expectSame();
  expect(failures).toEqual([]);
});

test('with cluster.upgrade_finalize=manual the step waits for the operator, and a member can go back until then', async () => {
  const key = 'cluster.upgrade_finalize';
  await replicas.stores[0]?.transaction(async (tx) => void tx.run("INSERT INTO config (id, key, value) VALUES (1, ?, 'manual')", key));
  for (const at of [0, 1, 2]) await replicas.restart(at, SUCCESSOR);
  await untilDeclared(NEW, NEW, NEW);
  await replicas.restart(2);
  await untilDeclared(NEW, NEW, OLD);
  await replicas.stores[0]?.finalizeSchema();
  expect(replicas.stores[0]?.schemaVersion).toBe(OLD);

  await replicas.restart(2, SUCCESSOR);
  await untilDeclared(NEW, NEW, NEW);
  await replicas.stores[0]?.finalizeSchema();
  await stepOnAll();
  expect(failures).toEqual([]);
});

test('a step of local.db waits for the schema step, and the previous release opens the file until then', async () => {
  const path = join(replicas.folder, 'local.db');
  const released = LocalStore.open(path, 0);
  const version = schemaVersion(released.connection) + 1;
  released.close();
  const local = LocalStore.open(path, 0, [
    { version, sql: NEXT.sql, awaitsSchema: NEW },
    { version: version + 1, sql: 'ALTER TABLE newer ADD COLUMN later TEXT' },
  ]);
  followSchemaLocally(await replicas.restart(0, SUCCESSOR), local, () => 0);
  await untilDeclared(NEW, OLD, OLD);
  LocalStore.open(path, 0).close();

  for (const at of [1, 2]) await replicas.restart(at, SUCCESSOR);
  await stepOnAll();
  expect(local.connection.all('SELECT later FROM newer')).toEqual([]);
  local.close();
  expect(() => LocalStore.open(path, 0)).toThrow('start a newer version');
});

test('a member that went back corrects a declaration that reaches its replica after its start', async () => {
  await replicas.stores[0]?.transaction(async (tx) => void tx.run('UPDATE nodes SET schema = ? WHERE id = 3', NEW));
  await untilDeclared(OLD, OLD, OLD);
});

test('a dead member blocks the step until it is removed, and the others serve', async () => {
  await replicas.stores[2]?.close();
  const one = await replicas.restart(0, SUCCESSOR);
  await replicas.restart(1, SUCCESSOR);
  await untilDeclared(NEW, NEW, OLD);
  await one.finalizeSchema();
  expect(one.schemaVersion).toBe(OLD);
  await one.transaction(async (tx) => void tx.run('DELETE FROM nodes WHERE id = 3'));
  await until(() => one.readNow(isThere), 10_000, 'the step');
});

test('a member that cannot serve on the old schema waits until every member knows the step', async () => {
  const opening = [replicas.restart(0, RULES), replicas.restart(1, RULES)];
  // The one that is not restarted goes on by the old schema, with the others' logs.
  const [, , three] = replicas.stores;
  const startMs = performance.now();
  while (performance.now() < startMs + 1.5 * PATIENCE.returnMs)
    await three?.transaction(async (tx) => void tx.run("UPDATE nodes SET description = 'meanwhile' WHERE id = 3"));
  expect(three?.readNow(isThere)).toBe(false);
  opening.push(replicas.restart(2, RULES));
  for (const store of await Promise.all(opening)) expect(await store.read(isThere)).toBe(true);
  await write(replicas.stores[1]);
  await expectSame();
});

test('a member that is restarted with the new version is waited for', async () => {
  await replicas.stores[2]?.close();
  // The others never give up on it: only its return can end their wait.
  const patient = { ...PATIENCE, returnMs: 3_600_000 };
  for (const store of await Promise.all([0, 1, 2].map((at) => replicas.restart(at, RULES, patient))))
    expect(await store.read(isThere)).toBe(true);
  expect(failures).toEqual([]);
  await expectSame();
});

test.each(['the log', 'a snapshot'])(
  'a member that stays away holds up nobody; it comes back by %s, ends with its old program, and goes on with the new one',
  async (way) => {
    await replicas.stores[2]?.close();
    const [one] = await Promise.all([replicas.restart(0, RULES), replicas.restart(1, RULES)]);
    expect(one.readNow(isThere)).toBe(true);
    await write(one);
    if (way === 'a snapshot') await replicas.group.snapshot('one');
    await Promise.allSettled([replicas.restart(2)]);
    await until(() => failures.length > 0, 10_000, 'the old program to end');
    expect(failures).toEqual([expect.stringMatching(/^three: precondition: .* schema version \d+.*: start a newer/)]);
    // The others do not notice.
    await write(one);
    await write(await replicas.restart(2, RULES));
    expect(failures).toHaveLength(1);
    await expectSame();
  },
);

test('without a majority that knows it, a step is not taken', async () => {
  await Promise.all([replicas.stores[1]?.close(), replicas.stores[2]?.close()]);
  await expect(replicas.restart(0, RULES)).rejects.toMatchObject({ kind: 'unavailable' });
});
