import { expect, test } from '@jest/globals';
import { CHANGED_DEFAULTS } from '@incus/api/server/changed-defaults.js';
import { SERVER_CONFIG_KEYS } from '@incus/api/server/server-config-keys.js';
import { readServerConfig, readSettings } from '../repositories/server/server-config.repository.js';
import { Connection } from '../sqlite/connection.js';
import { viewOf } from '../store/views.js';
import { migrations } from './all.js';
import { migrate } from './migrate.js';

function upgradedFrom<T>(schemas: readonly number[], look: (connection: Connection) => T): T {
  const connection = Connection.open(':memory:', { readonly: false });
  try {
    for (const schema of schemas) migrate(connection, migrations.slice(0, schema), 0);
    return look(connection);
  } finally {
    connection.close();
  }
}

const NEWEST = migrations.length;
const valuesIn = (connection: Connection): string[] => CHANGED_DEFAULTS.map(({ key }) => readSettings(viewOf(connection, 0)).text(key));

test.each([11, 18, 23, 24, 25])('a server of schema %d behaves as it did, before and after the step', (schema) => {
  const expected = CHANGED_DEFAULTS.map(({ key, since, former }) => (since > schema ? former : SERVER_CONFIG_KEYS[key].default));
  expect(upgradedFrom([schema], valuesIn)).toEqual(expected);
  expect(upgradedFrom([schema, NEWEST], valuesIn)).toEqual(expected);
});

test('a new server stores nothing, and every former value differs from the default', () => {
  expect(upgradedFrom([NEWEST], (connection) => readServerConfig(viewOf(connection, 0)))).toEqual({});
  expect(CHANGED_DEFAULTS.filter(({ key, former }) => SERVER_CONFIG_KEYS[key].default === former)).toEqual([]);
});

test('a server that has run a release in between keeps what it had there, and what its owner has set', () => {
  const config = upgradedFrom([24, 25], (connection) => {
    connection.run("INSERT INTO config (key, value) VALUES ('audit.max_records', '5')");
    migrate(connection, migrations, 0);
    return readServerConfig(viewOf(connection, 0));
  });
  expect(config).toEqual({
    'apply.rewind_all': 'true',
    'apply.separate_services': 'true',
    'apply.share_routes': 'true',
    'audit.max_records': '5',
    'cluster.healing_stalled_pools': 'false',
    'health.basic_status': 'true',
    'ingress.private_visitors': 'false',
    'instances.disk.any_options': 'true',
    'instances.disk.later_mounts': 'true',
  });
});
