import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { MemoryGroup } from '@incus/cluster/memory/memory-group.js';
import { Replicas } from '../../../../test/fixtures/replicas.js';
import { type Commit, Store, type Tx } from './store.js';
import { drawsUnseenIds, refusalOf, unrepeatablePart } from './statement-kinds.js';

let replicas: Replicas;
let one: Store;
let two: Store;

beforeEach(async () => {
  replicas = await Replicas.start();
  [one, two] = replicas.stores as [Store, Store];
});

afterEach(async () => {
  await replicas.dispose();
});

const setKey = (tx: Pick<Tx, 'run'>, key: string, value: string): void =>
  void tx.run('INSERT INTO config (key, value) VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value', key, value);
const getKey = (view: Pick<Tx, 'get'>, key: string): string | undefined =>
  view.get<{ value: string }>('SELECT value FROM config WHERE key = ?', key)?.value;

/** Runs `work` on `two`, which does not see yet what `meanwhile` did. */
async function overtaken(work: (tx: Tx) => void, meanwhile: (tx: Tx) => void): Promise<void> {
  const release = replicas.logOf(1).hold();
  await one.transaction(async (tx) => meanwhile(tx));
  const working = two.transaction(async (tx) => work(tx));
  setImmediate(release);
  await working;
}

test('an order it asked for is part of what a transaction saw', async () => {
  await one.transaction(async (tx) => {
    setKey(tx, 'user.a', '1');
    setKey(tx, 'user.b', '2');
  });
  await two.read(() => undefined);
  const first = (tx: Tx): string => tx.all<{ key: string }>("SELECT key FROM config WHERE key GLOB 'user.?' ORDER BY value")[0]?.key ?? '';
  await overtaken(
    (tx) => setKey(tx, 'user.first', first(tx)),
    (tx) => setKey(tx, 'user.a', '3'),
  );
  expect(await one.read((view) => getKey(view, 'user.first'))).toBe('user.b');
});

test('a failure it caught is part of what a transaction saw', async () => {
  const take = (tx: Tx): void => {
    try {
      tx.run("INSERT INTO config (key, value) VALUES ('user.name', 'taken')");
    } catch {
      setKey(tx, 'user.other', 'because it was taken');
    }
  };
  await one.transaction(async (tx) => setKey(tx, 'user.name', 'x'));
  await two.read(() => undefined);
  await overtaken(take, (tx) => void tx.run("DELETE FROM config WHERE key = 'user.name'"));
  expect(await one.read((view) => [getKey(view, 'user.name'), getKey(view, 'user.other')])).toEqual(['taken', undefined]);
  await replicas.expectSame();
});

test('rows that REPLACE puts aside are captured', async () => {
  await one.transaction(async (tx) => setKey(tx, 'user.a', '1'));
  const commits: Commit[] = [];
  two.watch((commit) => void commits.push(commit));
  await one.transaction(async (tx) => void tx.run("INSERT OR REPLACE INTO config (key, value) VALUES ('user.a', '2')"));
  await two.read(() => undefined);
  expect(commits[0]?.changes.map(({ before, after }) => [before?.['value'], after?.['value']])).toEqual([
    ['1', undefined],
    [undefined, '2'],
  ]);
  await replicas.expectSame();
});

test('work cannot end its transaction, nor use it after the end', async () => {
  const committed = one.adminSql((connection) => {
    connection.run("INSERT INTO config (key, value) VALUES ('user.a', '1')");
    connection.run('/* now */ COMMIT');
  });
  await expect(committed).rejects.toMatchObject({ kind: 'invalid', message: 'Transactions cannot be controlled from inside' });
  let leaked: Tx | undefined;
  await one.transaction(async (tx) => void (leaked = tx));
  expect(() => leaked?.run("INSERT INTO config (key, value) VALUES ('user.a', '1')")).toThrow('not used after its end');
  expect(await one.read((view) => getKey(view, 'user.a'))).toBeUndefined();
  await replicas.expectSame();
});

test('what every member would answer otherwise can be looked at, and no change depends on it', async () => {
  const now = await one.adminSql((connection) => connection.get<{ now: string }>("SELECT datetime('now') AS now"));
  expect(now?.now).toMatch(/^20/);
  const dependent = one.transaction(async (tx) => void tx.run("INSERT INTO config (key, value) VALUES ('user.a', random())"));
  await expect(dependent).rejects.toMatchObject({ kind: 'invalid', message: 'A change cannot depend on random(' });
});

test('numbers that would come back otherwise are refused', async () => {
  const large = one.transaction(
    async (tx) =>
      void tx.run(
        "INSERT INTO warnings (uuid, type_code, status, first_seen_date, last_seen_date, last_message, count) VALUES ('u', 1, 1, '', '', '', ?)",
        2n ** 60n,
      ),
  );
  await expect(large).rejects.toMatchObject({ kind: 'invalid' });
});

test('local reads go on while a snapshot takes the place of the replica', async () => {
  replicas.group.cutOff('two');
  await one.transaction(async (tx) => setKey(tx, 'user.a', '1'));
  await replicas.group.snapshot('one');
  replicas.group.heal();
  const seen: (string | undefined)[] = [];
  while (seen.at(-1) !== '1') {
    seen.push(two.readNow((view) => getKey(view, 'user.a')));
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(new Set(seen)).toEqual(new Set([undefined, '1']));
});

test('whoever begins to watch while watchers are told hears what comes after, and nobody hears what they had', async () => {
  const inner: number[] = [];
  let isFirst = true;
  one.watch(() => {
    if (isFirst) one.watch((commit) => void inner.push(commit.revision));
    isFirst = false;
  });
  const ahead: number[] = [];
  const start = one.revision;
  one.watch((commit) => void ahead.push(commit.revision), { from: start + 2 });
  for (const key of ['user.a', 'user.b', 'user.c']) await one.transaction(async (tx) => setKey(tx, key, 'x'));
  expect(inner).toEqual([start + 2, start + 3]);
  expect(ahead).toEqual([start + 3]);
});

test('a step of the schema that was accepted and lost is proposed again', async () => {
  const group = new MemoryGroup({ voters: ['alone'] });
  let proposals = 0;
  group.planProposals(() => ({ times: proposals++ === 0 ? 0 : 2 }));
  const path = join(replicas.folder, 'alone.bin');
  const patience = { totalMs: 60_000, electionMs: 0, repeatMs: 20, pauseMs: 5, returnMs: 30_000 };
  const alone = await Store.open({ path, log: group.open('alone'), nowMs: 0, patience });
  expect(proposals).toBeGreaterThan(1);
  expect(alone.revision).toBe(1);
  await alone.close();
});

test('what SQLite says of a constraint does not rest on what this member does not have yet', async () => {
  await one.transaction(async (tx) => setKey(tx, 'user.name', 'x'));
  await two.read(() => undefined);
  await overtaken(
    (tx) => void tx.run("INSERT INTO config (key, value) VALUES ('user.name', 'mine')"),
    (tx) => void tx.run("DELETE FROM config WHERE key = 'user.name'"),
  );
  expect(await one.read((view) => getKey(view, 'user.name'))).toBe('mine');
});

test('statements are told apart by what they do, not by words in them', () => {
  expect(refusalOf("INSERT INTO config (key, value) VALUES ('commit', 'begin')")).toBeUndefined();
  expect(refusalOf('-- a comment\n  rollback')).toBeDefined();
  expect(refusalOf('PRAGMA table_info(config)')).toBeUndefined();
  expect(refusalOf('PRAGMA query_only = 1')).toBeDefined();
  expect(unrepeatablePart("SELECT 'random' FROM replicas")).toBeUndefined();
  expect(unrepeatablePart('SELECT log_index FROM replica')).toBe('FROM replica');
  expect(unrepeatablePart("INSERT INTO t VALUES (strftime('%s', 'now'))")).toBeDefined();
  expect(drawsUnseenIds('INSERT INTO main."profiles"("id", "name") VALUES (?, ?), (?, ?)')).toBe(false);
  expect(drawsUnseenIds('UPDATE profiles SET name = ?')).toBe(false);
  expect(drawsUnseenIds('WITH a AS (SELECT 1) INSERT INTO profiles (id) SELECT * FROM a')).toBe(true);
});
