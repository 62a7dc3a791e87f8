import { expect, test } from '@jest/globals';
import { Connection } from '../sqlite/connection.js';
import { migrations } from './all.js';
import { migrate } from './migrate.js';

test('the upgrade from 0.5.0 brings stored dates into the years that clients can read, and leaves the others', () => {
  const connection = Connection.open(':memory:', { readonly: false });
  migrate(connection, migrations.slice(0, 26), 0);
  const insert = `INSERT INTO images (fingerprint, filename, size, architecture, upload_date, project_id, creation_date, expiry_date)
    VALUES (?, '', 0, 1, '2026-01-01T00:00:00Z', 1, ?, ?)`;
  connection.exec('PRAGMA foreign_keys = OFF');
  connection.run(insert, 'a', '+055840-11-08T22:13:20Z', '2030-01-01T00:00:00Z');
  connection.run(insert, 'b', '2026-01-01T00:00:00Z', '+012026-01-01T00:00:00Z');
  migrate(connection, migrations, 0);
  const rows = connection.all('SELECT creation_date AS created, expiry_date AS expires FROM images ORDER BY fingerprint');
  connection.close();
  expect(rows).toEqual([
    { created: '9999-12-31T23:59:59Z', expires: '2030-01-01T00:00:00Z' },
    { created: '2026-01-01T00:00:00Z', expires: '9999-12-31T23:59:59Z' },
  ]);
});
