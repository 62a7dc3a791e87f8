import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { MemoryGroup } from '@incus/cluster/memory/memory-group.js';
import type { ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { Replicas } from '../../../../test/fixtures/replicas.js';
import { until } from '../../../../test/fixtures/until.js';
import { inVirtualTime } from '../../../../test/fixtures/virtual-time.js';
import { profiles } from '../entities/all.js';
import { schemaVersion } from '../migrations/migrate.js';
import type { Connection } from '../sqlite/connection.js';
import { type Commit, Store, type Tx } from './store.js';

let replicas: Replicas;
let one: Store;
let two: Store;
let three: Store;

beforeEach(async () => {
  replicas = await Replicas.start();
  [one, two, three] = replicas.stores as [Store, Store, Store];
});

afterEach(async () => {
  await replicas.dispose();
});

const insert = async (tx: Tx, name: string): Promise<number> => {
  const id = tx.nextId('profiles');
  await tx.manager.insert(profiles, { id, name, description: '', project_id: 1 });
  return id;
};
const setKey = (tx: Tx, key: string, value: string): void =>
  void tx.run('INSERT INTO config (key, value) VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value', key, value);
const getKey = (view: Pick<Tx, 'get'>, key: string): string | undefined =>
  view.get<{ value: string }>('SELECT value FROM config WHERE key = ?', key)?.value;

test('what one member changes every member reads at once', async () => {
  await one.transaction((tx) => insert(tx, 'web'));
  for (const store of replicas.stores)
    expect(await store.read((view) => view.get("SELECT name FROM profiles WHERE name = 'web'"))).toEqual({ name: 'web' });
  await replicas.expectSame();
});

test('no update is lost, whoever makes it', async () => {
  const increment = (store: Store): Promise<void> =>
    store.transaction(async (tx) => setKey(tx, 'user.n', String(Number(getKey(tx, 'user.n') ?? 0) + 1)));
  await Promise.all(Array.from({ length: 30 }, (_, at) => increment(replicas.stores[at % 3] ?? one)));
  expect(await one.read((view) => getKey(view, 'user.n'))).toBe('30');
  await replicas.expectSame();
});

test('many change one row at the same time: nobody gives up, not even on a member that is always late', async () => {
  // Goal: whoever is far from the leader has a turn like everybody else.
  // Method: what the third member proposes takes longer than a whole transaction of the others, who never pause.
  replicas.group.planProposals((_command, from) => ({
    after: new Promise((resolve) => void (from === 'three' ? setTimeout(resolve, 10) : setImmediate(resolve))),
  }));
  const turns = { near: 0, far: 0 };
  const increment = async (store: Store, by: keyof typeof turns): Promise<void> => {
    await store.transaction(async (tx) => setKey(tx, 'user.n', String(Number(getKey(tx, 'user.n') ?? 0) + 1)));
    turns[by]++;
  };
  const near = async (store: Store): Promise<void> => {
    while (turns.far < 40) await increment(store, 'near');
  };
  const far = async (): Promise<void> => {
    for (let at = 0; at < 4; at++) await increment(three, 'far');
  };
  const clients = (work: () => Promise<void>): Promise<void>[] => Array.from({ length: 10 }, work);
  await Promise.all([...clients(() => near(one)), ...clients(() => near(two)), ...clients(far)]);
  expect(await one.read((view) => getKey(view, 'user.n'))).toBe(String(turns.near + turns.far));
  await replicas.expectSame();
});

test('two that read what the other writes do not both go through (write skew)', async () => {
  await one.transaction(async (tx) => {
    setKey(tx, 'user.a', 'on');
    setKey(tx, 'user.b', 'on');
  });
  const off = (store: Store, key: string): Promise<void> =>
    store.transaction(async (tx) => {
      if (getKey(tx, 'user.a') === 'on' && getKey(tx, 'user.b') === 'on') setKey(tx, key, 'off');
    });
  await Promise.all([off(one, 'user.a'), off(two, 'user.b')]);
  const values = await three.read((view) => [getKey(view, 'user.a'), getKey(view, 'user.b')]);
  expect(values.filter((value) => value === 'on')).toHaveLength(1);
});

test('rows that appear meanwhile are noticed, also by a condition of an update (phantom)', async () => {
  const count = (tx: Tx): number => tx.get<{ n: number }>("SELECT COUNT(*) AS n FROM profiles WHERE name LIKE 'p%'")?.n ?? 0;
  const add = (store: Store, name: string): Promise<void> =>
    store.transaction(async (tx) => {
      if (count(tx) === 0) await insert(tx, name);
    });
  await Promise.all([add(one, 'p1'), add(two, 'p2'), add(three, 'p3')]);
  expect(await one.read((view) => view.all("SELECT name FROM profiles WHERE name LIKE 'p%'"))).toHaveLength(1);
  const mark = one.transaction(async (tx) => void tx.run("UPDATE profiles SET description = 'marked' WHERE name LIKE 'q%'"));
  const more = two.transaction((tx) => insert(tx, 'q1'));
  await Promise.all([mark, more]);
  await replicas.expectSame();
});

test('rows of others with keys drawn by SQLite do not stand in the way', async () => {
  const attempts = { count: 0 };
  const write = (store: Store, key: string): Promise<void> =>
    store.transaction(async (tx) => {
      attempts.count++;
      setKey(tx, key, 'x');
    });
  await Promise.all([write(one, 'user.a'), write(two, 'user.b'), write(three, 'user.c')]);
  expect(attempts.count).toBe(3);
  await replicas.expectSame();
});

test('a row is not added to what another member deleted', async () => {
  const id = await one.transaction((tx) => insert(tx, 'web'));
  const results = await Promise.allSettled([
    one.transaction(async (tx) => void tx.run('DELETE FROM profiles WHERE id = ?', id)),
    two.transaction(async (tx) => void tx.run("INSERT INTO profiles_config (profile_id, key, value) VALUES (?, 'user.a', '1')", id)),
  ]);
  expect(results[0]?.status).toBe('fulfilled');
  expect(await three.read((view) => view.all('SELECT * FROM profiles_config WHERE profile_id = ?', id))).toEqual([]);
  await replicas.expectSame();
});

test('proposed twice counts once, accepted and lost is proposed again', async () => {
  let proposal = 0;
  replicas.group.planProposals(() => ({ times: proposal++ % 3 }));
  const add = (store: Store, at: number): Promise<void> =>
    store.transaction(async (tx) => setKey(tx, 'user.n', `${getKey(tx, 'user.n') ?? ''}${at}`));
  for (let at = 0; at < 6; at++) await add(replicas.stores[at % 3] ?? one, at);
  expect(await one.read((view) => getKey(view, 'user.n'))).toBe('012345');
  await replicas.expectSame();
});

test('what was refused once stays refused, even if what it saw is so again when it comes by once more', async () => {
  await one.transaction(async (tx) => setKey(tx, 'user.n', '5'));
  let copy: Uint8Array | undefined;
  replicas.group.planProposals((command, from) => {
    if (from === 'two') copy ??= command.slice();
    return {};
  });
  const release = replicas.logOf(1).hold();
  await one.transaction(async (tx) => setKey(tx, 'user.n', '7'));
  const increment = two.transaction(async (tx) => setKey(tx, 'user.n', String(Number(getKey(tx, 'user.n')) + 1)));
  while (copy === undefined) await new Promise((resolve) => setImmediate(resolve));
  release();
  await increment;
  expect(await one.read((view) => getKey(view, 'user.n'))).toBe('8');
  await one.transaction(async (tx) => setKey(tx, 'user.n', '5'));
  // As when the leader changed after `two` had proposed it, and the old leader's copy survived.
  await replicas.logOf(1).propose(copy);
  expect(await one.read((view) => getKey(view, 'user.n'))).toBe('5');
  await replicas.expectSame();
});

test('without a majority changes and reads fail and say who is missing, local reads go on', async () => {
  await one.transaction(async (tx) => setKey(tx, 'user.a', '1'));
  await two.read(() => undefined);
  replicas.group.cutOff('two');
  replicas.group.cutOff('three');
  const change = inVirtualTime(() => one.transaction(async (tx) => setKey(tx, 'user.a', '2')));
  await expect(change).rejects.toMatchObject({ kind: 'unavailable', message: expect.stringContaining('missing: two, three') });
  await expect(one.read(() => undefined)).rejects.toMatchObject({ kind: 'unavailable' });
  const local = one.readLocal((view) => getKey(view, 'user.a'));
  expect(local.value).toBe('1');
  expect(local.ageMs).toBeGreaterThan(0);
});

test('a change whose fate nobody knows is not reported as a failure', async () => {
  replicas.group.planProposals(() => ({ fate: 'unknown', times: 0 }));
  const change = inVirtualTime(() => one.transaction(async (tx) => setKey(tx, 'user.a', '1')));
  await expect(change).rejects.toMatchObject({ kind: 'unknown-outcome' });
});

test('a refusal never rests on what this member does not have yet', async () => {
  const release = replicas.logOf(1).hold();
  const id = await one.transaction((tx) => insert(tx, 'late'));
  const described = two.transaction(async (tx) => {
    if (tx.run("UPDATE profiles SET description = 'x' WHERE id = ?", id).changes === 0) throw new Error('not there');
  });
  setImmediate(release);
  await described.catch(() => undefined);
  await replicas.expectSame();
});

test('a transaction that changes too much at once is refused and changes nothing', async () => {
  const large = one.transaction(async (tx) => setKey(tx, 'user.a', 'x'.repeat(5 * 1024 * 1024)));
  await expect(large).rejects.toMatchObject({
    kind: 'invalid',
    message: expect.stringContaining('The change is too large: at most 4 MiB'),
  });
  expect(await one.read((view) => getKey(view, 'user.a'))).toBeUndefined();
});

test('the trace of a transaction does not count towards the 4 MiB that it may change', async () => {
  await one.transaction(async (tx) => setKey(tx, 'user.a', 'x'.repeat(3 * 1024 * 1024)));
  expect((await two.read((view) => getKey(view, 'user.a')))?.length).toBe(3 * 1024 * 1024);
});

test('watchers on every member hear the same, each commit once, and can begin in the past', async () => {
  const start = one.revision;
  const heard: Commit[][] = replicas.stores.map(() => []);
  replicas.stores.forEach((store, at) => void store.watch((commit) => heard[at]?.push(commit)));
  for (let at = 0; at < 9; at++) await replicas.stores[at % 3]?.transaction(async (tx) => setKey(tx, `user.${at}`, 'x'));
  await Promise.all(replicas.stores.map((store) => store.read(() => undefined)));
  const revisions = (commits: readonly Commit[] | undefined): number[] => (commits ?? []).map((commit) => commit.revision);
  expect(revisions(heard[0])).toEqual(Array.from({ length: 9 }, (_, at) => start + at + 1));
  expect(heard[1]).toEqual(heard[0]);
  expect(heard[2]).toEqual(heard[0]);
  const late: Commit[] = [];
  three.watch((commit) => void late.push(commit), { from: start + 4 });
  expect(late).toEqual(heard[0]?.slice(4));
});

test('a member without room on its disk waits, and goes on where it was', async () => {
  const { writer } = (three as unknown as { replica: { writer: Connection } }).replica;
  const pages = Number(writer.raw.pragma('max_page_count', { simple: true }));
  writer.raw.pragma(`max_page_count = ${String(writer.raw.pragma('page_count', { simple: true }))}`);
  const large = 'x'.repeat(100_000);
  await one.transaction(async (tx) => setKey(tx, 'user.a', large));
  await one.transaction(async (tx) => setKey(tx, 'user.b', 'after'));
  await expect(three.read(() => undefined)).rejects.toMatchObject({ kind: 'unavailable' });
  expect(three.readNow((view) => getKey(view, 'user.a'))).toBeUndefined();
  writer.raw.pragma(`max_page_count = ${pages}`);
  await until(() => three.revision === one.revision, 10_000, 'the member to follow');
  expect(await three.read((view) => getKey(view, 'user.b'))).toBe('after');
  await replicas.expectSame();
});

test('a revision before the history is refused', async () => {
  await one.adminSql((connection) => connection.run("UPDATE config SET value = value WHERE key = 'none'"));
  await one.transaction(async (tx) => setKey(tx, 'user.a', '1'));
  const { writer } = (one as unknown as { replica: { writer: { exec(sql: string): void } } }).replica;
  writer.exec('DELETE FROM commits WHERE revision < 3');
  expect(() => one.watch(() => undefined, { from: 0 })).toThrow('no longer in the history');
});

test('a member far behind is given a snapshot, and its watchers hear what they missed', async () => {
  const heard: number[] = [];
  three.watch((commit) => void heard.push(commit.revision));
  const start = three.revision;
  replicas.group.cutOff('three');
  for (let at = 0; at < 5; at++) await one.transaction(async (tx) => setKey(tx, `user.${at}`, 'x'));
  await replicas.group.snapshot('one');
  replicas.group.heal();
  expect(await three.read((view) => getKey(view, 'user.4'))).toBe('x');
  expect(heard).toEqual([1, 2, 3, 4, 5].map((step) => start + step));
  await three.transaction(async (tx) => setKey(tx, 'user.4', 'y'));
  expect(await one.read((view) => getKey(view, 'user.4'))).toBe('y');
  await replicas.expectSame();
});

test('who joins hears nothing of the past, and once that everything is another', async () => {
  for (let at = 0; at < 5; at++) await one.transaction(async (tx) => setKey(tx, 'user.n', String(at)));
  const alone = new MemoryGroup({ voters: ['four'], folder: replicas.folder });
  const four = await Store.open({ path: replicas.pathOf(4), log: alone.open('four'), nowMs: 0, cluster: 'alone' });
  try {
    await four.transaction((tx) => insert(tx, 'of its own'));
    for (const name of ['a', 'b', 'c']) await one.transaction((tx) => insert(tx, name));
    const heard: string[] = [];
    const look = (what: string) => (): void => void heard.push(`${what}: ${four.readNow((view) => getKey(view, 'user.n'))}`);
    four.watch(look('commit'), { onGap: look('gap') });
    await one.log.change({ kind: 'add-learner', member: 'four' });
    const own = (): unknown => four.readNow((view) => view.all("SELECT name FROM profiles WHERE name <> 'default'"));
    const join = async (): Promise<ReplicatedLog> => {
      expect([own(), four.cluster]).toEqual([[{ name: 'of its own' }], 'alone']);
      return replicas.group.open('four');
    };
    await four.exchangeLog(one.cluster, join);
    expect([own(), four.cluster]).toEqual([[{ name: 'a' }, { name: 'b' }, { name: 'c' }], one.cluster]);
    expect(heard).toEqual(['gap: 4']);
    await four.transaction(async (tx) => setKey(tx, 'user.n', '5'));
    expect(heard).toEqual(['gap: 4', 'commit: 5']);
    // Ids that were reserved in the other database are not taken here.
    await four.transaction((tx) => insert(tx, 'd'));
    await one.transaction((tx) => insert(tx, 'e'));
  } finally {
    await four.close();
  }
});

test('who leaves reads its former database until the new one has all its tables', async () => {
  await three.transaction(async (tx) => setKey(tx, 'user.n', 'of the cluster'));
  const alone = new MemoryGroup({ voters: ['alone'], folder: replicas.folder });
  const read = (): string | undefined => three.readNow((view) => getKey(view, 'user.n'));
  const heard: unknown[] = [];
  three.watch(() => void heard.push('commit'), { onGap: () => void heard.push([read(), three.readNow(schemaVersion)]) });
  const leave = async (): Promise<ReplicatedLog> => {
    expect(read()).toBe('of the cluster');
    return alone.open('alone');
  };
  await three.exchangeLog('alone', leave, true);
  expect(heard).toEqual([[undefined, one.readNow(schemaVersion)]]);
});

test('a replica that is gone, garbage or of another database is made again from the log', async () => {
  await one.transaction((tx) => insert(tx, 'web'));
  await two.close();
  writeFileSync(replicas.pathOf(1), 'this is not a database, and nobody should take it for one');
  two = await replicas.restart(1);
  expect(await two.read((view) => view.get("SELECT name FROM profiles WHERE name = 'web'"))).toEqual({ name: 'web' });
  await replicas.expectSame();
});

test('a replica that is damaged inside says so, and is made again at the next start', async () => {
  const id = await one.transaction((tx) => insert(tx, 'web'));
  await one.transaction(async (tx) => void tx.run("UPDATE profiles SET description = 'first' WHERE id = ?", id));
  const rootPage = two.readNow((view) =>
    view.get<{ rootpage: number }>("SELECT rootpage FROM sqlite_schema WHERE name = 'profiles'"),
  )?.rootpage;
  const pageBytes = two.readNow((view) => view.get<{ page_size: number }>('SELECT page_size FROM pragma_page_size'))?.page_size ?? 0;
  await two.read(() => undefined);
  await two.close();
  const file = readFileSync(replicas.pathOf(1));
  file.fill(0xff, ((rootPage ?? 1) - 1) * pageBytes, (rootPage ?? 1) * pageBytes);
  writeFileSync(replicas.pathOf(1), file);
  two = await replicas.restart(1);
  expect(() => two.readNow((view) => view.all('SELECT * FROM profiles'))).toThrow('is damaged: start the daemon again');
  await expect(two.read(() => undefined)).rejects.toMatchObject({ kind: 'internal' });
  two = await replicas.restart(1);
  expect(await two.read((view) => view.get('SELECT description FROM profiles WHERE id = ?', id))).toEqual({ description: 'first' });
  await replicas.expectSame();
});

test('a restart goes on where the replica was, also from an older copy of its file', async () => {
  await one.transaction((tx) => insert(tx, 'web'));
  await two.close();
  copyFileSync(replicas.pathOf(1), `${replicas.pathOf(1)}.old`);
  two = await replicas.restart(1);
  await two.transaction((tx) => insert(tx, 'db'));
  await two.close();
  copyFileSync(`${replicas.pathOf(1)}.old`, replicas.pathOf(1));
  two = await replicas.restart(1);
  expect(await two.read((view) => view.all("SELECT name FROM profiles WHERE name IN ('web', 'db')"))).toHaveLength(2);
  await replicas.expectSame();
});

test('the structure is not changed by hand, and rows are changed everywhere', async () => {
  await expect(one.adminSql((connection) => connection.run('CREATE TABLE mine (x)'))).rejects.toMatchObject({ kind: 'invalid' });
  await two.adminSql((connection) => connection.run("INSERT INTO config (key, value) VALUES ('user.sql', '1')"));
  expect(await three.read((view) => getKey(view, 'user.sql'))).toBe('1');
  await replicas.expectSame();
});

test("rows that an operator inserts without keys take none from the members' next changes", async () => {
  for (const [at, store] of replicas.stores.entries()) await store.transaction((tx) => insert(tx, `first${at}`));
  await two.adminSql((connection) => {
    for (let at = 0; at < 200; at++)
      connection.run("INSERT INTO profiles (name, description, project_id) VALUES (?, '', 1)", `by-hand${at}`);
  });
  for (const [at, store] of replicas.stores.entries()) await store.transaction((tx) => insert(tx, `second${at}`));
  expect(await one.read((view) => view.get('SELECT COUNT(*) AS count FROM profiles'))).toEqual({ count: 1 + 3 + 200 + 3 });
  await replicas.expectSame();
});
