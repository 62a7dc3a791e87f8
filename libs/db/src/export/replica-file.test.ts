import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { migrations, OLDEST_SERVED_SCHEMA } from '../migrations/all.js';
import { migrate, schemaVersion } from '../migrations/migrate.js';
import { listSurvivors } from '../repositories/cluster/survivors.repository.js';
import { Connection } from '../sqlite/connection.js';
import { readMigratedReplica, readReplicaFile } from './replica-file.js';

const dir = mkdtempSync(join(tmpdir(), 'incus-ts-replica-file-'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

test.each([18, OLDEST_SERVED_SCHEMA])('a replica with schema %d answers the queries of this release, and keeps its schema', (schema) => {
  const path = join(dir, `${schema}.db`);
  const connection = Connection.open(path, { readonly: false });
  try {
    migrate(connection, migrations.slice(0, schema), 0);
  } finally {
    connection.close();
  }
  expect(readMigratedReplica(path, 0, listSurvivors)).toEqual([]);
  expect(readReplicaFile(path, schemaVersion)).toBe(schema);
});
