import { expect, test } from '@jest/globals';
import { migrations } from '../migrations/all.js';
import { migrate } from '../migrations/migrate.js';
import { Connection } from '../sqlite/connection.js';
import { reserveBlock } from './id-allocator.js';
import type { Tx } from './store.types.js';

test('keys of volumes are free among their snapshots, too, as after a takeover', () => {
  const connection = Connection.open(':memory:', { readonly: false });
  migrate(connection, migrations, 0);
  connection.exec(`PRAGMA foreign_keys = OFF;
    INSERT INTO storage_volumes_snapshots (id, storage_volume_id, name, description) VALUES (40, 7, 's', '')`);
  expect(reserveBlock(connection as unknown as Tx, 'storage_volumes', 10)).toBe(41);
  expect(reserveBlock(connection as unknown as Tx, 'storage_volumes', 10)).toBe(51);
  connection.close();
});
