import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { PATIENCE, Replicas } from '../../../../test/fixtures/replicas.js';
import { until } from '../../../../test/fixtures/until.js';
import { STORE_RULES } from './rules.js';
import type { Store, Tx } from './store.js';

const NEXT = {
  version: STORE_RULES.migrations.length + 1,
  sql: 'CREATE TABLE newer (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, value TEXT NOT NULL)',
};
/** Of the next version of the program. */
const RULES = { ...STORE_RULES, migrations: [...STORE_RULES.migrations, NEXT] };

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

test('a step of the schema waits until every member that is there knows it, and then is taken by all', async () => {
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
