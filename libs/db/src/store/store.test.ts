import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { openStore } from '../../../../test/fixtures/store.js';
import { entities, profiles } from '../entities/all.js';
import type { Commit, Store } from './store.js';
import { Connection } from '../sqlite/connection.js';

let folder: string;
let store: Store;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-store-'));
  store = await openStore(join(folder, 'db.bin'));
});

afterEach(async () => {
  await store.close();
  rmSync(folder, { recursive: true });
});

const names = (): Promise<string[]> =>
  store.read((view) => view.all<{ name: string }>('SELECT name FROM profiles ORDER BY name').map((row) => row.name));
const insert = (name: string): Promise<number> =>
  store.transaction(async (tx) => {
    const id = tx.nextId('profiles');
    await tx.manager.insert(profiles, { id, name, description: '', project_id: 1 });
    return id;
  });

test('a committed transaction is seen by the next read, a failed one by nobody', async () => {
  await insert('web');
  await expect(
    store.transaction(async (tx) => {
      tx.run('DELETE FROM profiles');
      throw new Error('changed my mind');
    }),
  ).rejects.toThrow('changed my mind');
  expect(await names()).toEqual(['default', 'web']);
});

test('the result of a JSON function is refused, and does not end the store', async () => {
  await expect(store.transaction(async (tx) => void tx.run("UPDATE profiles SET description = json_array('a')"))).rejects.toThrow(
    'JSON function',
  );
  await insert('web');
  expect(await names()).toEqual(['default', 'web']);
});

test('watchers hear of each commit once, in order, with rows deleted by cascade', async () => {
  const heard: Commit[] = [];
  const id = await insert('web');
  const before = store.revision;
  store.watch((commit) => heard.push(commit));
  await store.transaction(async (tx) =>
    tx.emit({ check: undefined, project: '', lifecycle: { action: 'config-updated', source: '/1.0' } }),
  );
  await store.transaction(async (tx) => {
    tx.run('INSERT INTO profiles_config (profile_id, key, value) VALUES (?, ?, ?)', id, 'user.a', '1');
  });
  await store.transaction(async (tx) => {
    tx.run('DELETE FROM profiles WHERE id = ?', id);
  });
  expect(heard.map((commit) => commit.revision)).toEqual([before + 1, before + 2, before + 3]);
  expect(heard[2]?.changes.map((change) => [change.table, change.after])).toEqual(
    expect.arrayContaining([
      ['profiles_config', undefined],
      ['profiles', undefined],
    ]),
  );
  expect(heard[0]?.events.map((event) => event.lifecycle.action)).toEqual(['config-updated']);
  expect(store.revision).toBe(before + 3);
});

test('concurrent transactions run one after the other', async () => {
  const increment = (): Promise<void> =>
    store.transaction(async (tx) => {
      const before = Number(tx.get<{ value: string }>("SELECT value FROM config WHERE key = 'user.n'")?.value ?? 0);
      await new Promise((resolve) => setImmediate(resolve));
      tx.run(
        "INSERT INTO config (key, value) VALUES ('user.n', ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
        String(before + 1),
      );
    });
  await Promise.all(Array.from({ length: 20 }, increment));
  expect(await store.read((view) => view.get("SELECT value FROM config WHERE key = 'user.n'"))).toEqual({ value: '20' });
});

test('keys are never reused, not even after a restart', async () => {
  const first = await insert('a');
  await store.transaction(async (tx) => tx.run('DELETE FROM profiles WHERE id = ?', first));
  await store.close();
  store = await openStore(join(folder, 'db.bin'));
  const id = await store.transaction(async (tx) => tx.nextId('profiles'));
  expect(id).toBeGreaterThan(first);
});

test('a block that runs dry makes the work run again, with all keys distinct', async () => {
  const taken = await store.transaction(async (tx) => Array.from({ length: 40 }, () => tx.nextId('images')));
  const more = await store.transaction(async (tx) => Array.from({ length: 40 }, () => tx.nextId('images')));
  expect(new Set([...taken, ...more]).size).toBe(80);
});

/** TypeORM would name them in each insert, also on the previous schema, which lacks them. */
const NEWER_COLUMNS = [
  'instances_backups.size',
  'storage_volumes_backups.size',
  'storage_buckets_backups.size',
  'networks_address_sets.spellings',
];

test('the mapped tables have exactly the columns of the schema', () => {
  const connection = Connection.open(join(folder, 'db.bin'), { readonly: true });
  for (const entity of entities) {
    const mapped = Object.keys(entity.options.columns).sort();
    const real = connection
      .all<{ name: string }>('SELECT name FROM pragma_table_info(?)', entity.options.name)
      .map((column) => column.name)
      .filter((name) => !NEWER_COLUMNS.includes(`${entity.options.name}.${name}`));
    expect({ table: entity.options.name, columns: mapped }).toEqual({ table: entity.options.name, columns: real.sort() });
  }
  connection.close();
});

test('a read inside a read sees the same state', async () => {
  const seen = await store.read((view) => [view.revision, store.readNow((inner) => inner.revision)]);
  expect(seen[0]).toBe(seen[1]);
});

test('work that wraps errors in its own words still gets its keys', async () => {
  const id = await store.transaction(async (tx) => {
    try {
      return tx.nextId('networks');
    } catch (cause) {
      throw new Error('creating a network failed', { cause });
    }
  });
  expect(id).toBe(1);
});

test('a transaction may need more keys, of more tables, than are reserved at a time', async () => {
  const tables = entities.map((entity) => entity.options.name);
  const taken = await store.transaction(async (tx) =>
    tables.flatMap((table) => Array.from({ length: 300 }, () => `${table} ${tx.nextId(table)}`)),
  );
  expect(new Set(taken).size).toBe(300 * tables.length);
});

test('a file with the larger pages of earlier versions is rewritten when it is opened', async () => {
  const path = join(folder, 'db.bin');
  const pageSize = (): unknown => {
    const connection = Connection.open(path, { readonly: true });
    const size = connection.raw.pragma('page_size', { simple: true });
    connection.close();
    return size;
  };
  await insert('web');
  expect(pageSize()).toBe(2048);
  await store.close();
  const earlier = Connection.open(path, { readonly: false });
  for (const sql of ['PRAGMA journal_mode = DELETE', 'PRAGMA page_size = 4096', 'VACUUM']) earlier.exec(sql);
  earlier.close();
  expect(pageSize()).toBe(4096);
  store = await openStore(path);
  expect(pageSize()).toBe(2048);
  expect(await names()).toEqual(['default', 'web']);
});
