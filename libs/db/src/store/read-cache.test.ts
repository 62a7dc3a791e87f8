import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { openStore } from '../../../../test/fixtures/store.js';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { runSeed } from '../../../../tools/test/seed.mjs';
import { Connection } from '../sqlite/connection.js';
import { ReadCache } from './read-cache.js';
import type { Store } from './store.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-read-cache-'));
let store: Store;
let file: Connection;

beforeAll(async () => {
  store = await openStore(join(directory, 'db.bin'));
  file = Connection.open(join(directory, 'db.bin'), { readonly: true });
  await store.transaction(async (tx) => tx.run("INSERT INTO storage_pools (id, name, driver, description) VALUES (1, 'pool', 'dir', '')"));
});

afterAll(async () => {
  file.close();
  await store.close();
  rmSync(directory, { recursive: true });
});

const IDS = [2, 3, 4];
const WRITES = [
  "INSERT OR IGNORE INTO projects (id, name, description) VALUES (?, 'p' || ?, '')",
  "UPDATE projects SET description = description || 'x' WHERE id = ? AND ? > 0",
  'DELETE FROM projects WHERE id = ? AND ? > 0',
  "INSERT OR IGNORE INTO profiles (name, description, project_id) SELECT 'one', '', id FROM projects WHERE id = ? AND ? > 0",
  `INSERT OR IGNORE INTO storage_volumes (name, storage_pool_id, type, description, project_id)
   SELECT 'v' || ?, 1, 2, '', id FROM projects WHERE id = ?`,
];
const READS = [
  'SELECT description FROM projects WHERE id = ?',
  'SELECT name FROM "Profiles" WHERE project_id <= ? ORDER BY id',
  'SELECT name FROM storage_volumes_all WHERE project_id = ?',
  'SELECT revision FROM replica WHERE ? > 0',
];

test('after any writes, with their cascades, a read gives what the file has', async () => {
  const random = new Seeded(runSeed());
  for (let step = 0; step < 80; step++) {
    const [sql, id] = [random.pick(WRITES), random.pick(IDS)];
    await store.transaction(async (tx) => tx.run(sql, id, id));
    for (const read of READS) {
      for (const asked of IDS) {
        expect(store.readNow((view) => view.get(read, asked))).toEqual(file.get(read, asked));
        expect(store.readNow((view) => view.all(read, asked))).toEqual(file.all(read, asked));
      }
    }
  }
});

test('SQLite is asked again only after a change of a table that the statement names', () => {
  const get = jest.spyOn(file, 'get');
  const cache = new ReadCache(file);
  const read = (): unknown => cache.get('SELECT name FROM projects WHERE id = ?', 1);
  const changed = (table: string): void => cache.forget({ changes: [{ table, before: undefined, after: {} }] });
  Object.assign(read() as object, { name: 'changed by the caller' });
  changed('profiles');
  expect([read(), get.mock.calls.length]).toEqual([{ name: 'default' }, 1]);
  changed('projects');
  expect([read(), get.mock.calls.length]).toEqual([{ name: 'default' }, 2]);
  get.mockRestore();
});
