import { expect, test } from '@jest/globals';
import { Connection } from '../sqlite/connection.js';
import { migrations } from './all.js';
import { migrate } from './migrate.js';

const PROTECTED_STACK = `
  INSERT INTO backup_repositories (id, name, description, url, config, secrets, damage) VALUES (1, 'disk', '', '/mnt', '{}', '{}', '');
  INSERT INTO applied_sets (id, project_id, name, operation, written, checkpoints) VALUES (1, 1, 'compose.shop', '', '{}', '{}');
  INSERT INTO applied_sets_config (id, set_id, key, value, is_adopted) VALUES (1, 1, 'backups.repository', 'disk', 0);`;

test.each([
  ['is scheduled', '', { 'server.schedule': '@hourly', 'server.keep': '24h,7d,4w,12m' }],
  [
    'keeps those made by hand',
    "INSERT INTO backup_jobs (repository_id, kind, covered_until, error) VALUES (1, 'server', '', '')",
    { 'server.schedule': '@hourly' },
  ],
  ['stays off', `UPDATE backup_repositories SET config = '{"server.schedule":"@never"}'`, { 'server.schedule': '@never' }],
  [
    "stays out of a tenant's repository",
    "INSERT INTO projects_config (id, project_id, key, value) VALUES (99, 1, 'restricted.backups.repositories', 'other, disk')",
    {},
  ],
])('after an upgrade with a protected stack, the backup of the server %s', (_title, sql, config) => {
  const connection = Connection.open(':memory:', { readonly: false });
  try {
    migrate(connection, migrations.slice(0, 26), 0);
    connection.exec(PROTECTED_STACK + sql);
    migrate(connection, migrations, 0);
    expect(connection.all('SELECT config FROM backup_repositories')).toEqual([{ config: JSON.stringify(config) }]);
  } finally {
    connection.close();
  }
});
