import { expect, test } from '@jest/globals';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { REMOVED_SETTINGS } from '@incus/api/values/removed-keys.js';
import { readServerConfig } from '../repositories/server/server-config.repository.js';
import { Connection } from '../sqlite/connection.js';
import { viewOf } from '../store/views.js';
import { migrations } from './all.js';
import { migrate } from './migrate.js';

/** Unsetting these would erase audit records, fail instances over, or hide mounts from guests. */
const KEPT = { 'audit.max_records': '0', 'cluster.healing_stalled_pools': 'false', 'instances.disk.later_mounts': 'true' };

/** @param stored What the owner has set at that schema. */
function upgradedFrom(schema: number, stored: ConfigMap = {}): ConfigMap {
  const connection = Connection.open(':memory:', { readonly: false });
  try {
    migrate(connection, migrations.slice(0, schema), 0);
    for (const [key, value] of Object.entries(stored)) connection.run('INSERT INTO config (key, value) VALUES (?, ?)', key, value);
    migrate(connection, migrations, 0);
    return readServerConfig(viewOf(connection, 0));
  } finally {
    connection.close();
  }
}

test('a new server stores no setting', () => {
  expect(upgradedFrom(0)).toEqual({});
});

test.each([11, 18, 23, 24, 25])('a server of schema %d ends without the former defaults', (schema) => {
  expect(upgradedFrom(schema)).toEqual(KEPT);
});

test('a server of release 0.5.0 loses each removed key, and a wait of 0 for a cold start', () => {
  const removed = Object.fromEntries(Object.keys(REMOVED_SETTINGS).map((key) => [key, 'true']));
  expect(upgradedFrom(26, { ...removed, ...KEPT, 'cluster.cold_start_wait': '0' })).toEqual(KEPT);
});

test('the values that an owner has chosen stay', () => {
  const chosen = { 'audit.max_records': '5', 'cluster.cold_start_wait': '60' };
  expect(upgradedFrom(25, chosen)).toEqual({ ...KEPT, ...chosen });
});
