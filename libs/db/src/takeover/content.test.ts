import { expect, test } from '@jest/globals';
import { SourceDatabase } from './source-database.js';
import { contentOf, lossesIn, placesOf } from './content.js';

const CLUSTER = `
  CREATE TABLE nodes (id, name);
  INSERT INTO nodes VALUES (1, 'one'), (2, 'two');
  CREATE TABLE projects (id, name);
  INSERT INTO projects VALUES (1, 'default');
  CREATE TABLE storage_pools (id, name);
  INSERT INTO storage_pools VALUES (1, 'slow'), (2, 'fast');
  CREATE TABLE instances (id, name, project_id, node_id);
  INSERT INTO instances VALUES (1, 'web', 1, 1);
  CREATE TABLE storage_volumes (id, name, type, project_id, storage_pool_id, node_id);
  INSERT INTO storage_volumes VALUES (1, 'web', 0, 1, 1, 1), (2, 'data', 2, 1, 1, 1), (3, 'logs', 2, 1, 1, 1), (4, 'logs', 2, 1, 1, 2);
  CREATE TABLE storage_volumes_snapshots (storage_volume_id, name);
  INSERT INTO storage_volumes_snapshots VALUES (3, 'old');
  CREATE TABLE instances_snapshots (instance_id, name);
  CREATE TABLE storage_buckets (name, project_id, storage_pool_id, node_id);
  INSERT INTO storage_buckets VALUES ('photos', 1, 1, 1);
  CREATE TABLE images (fingerprint, cached);`;

function lossesAfter(changes: string): string {
  const source = SourceDatabase.fromDump(CLUSTER);
  return lossesIn(SourceDatabase.fromDump(`${CLUSTER} ${changes}`), { content: contentOf(source), places: placesOf(source) }).join('\n');
}

test.each([
  [
    'UPDATE storage_volumes SET storage_pool_id = 2 WHERE id = 1',
    'instance default/web (was in pool "slow" of member "one", is in pool "fast"',
  ],
  ['UPDATE instances SET node_id = 2', 'instance default/web (was in pool "slow" of member "one", is in pool "slow" of member "two")'],
  ['UPDATE storage_volumes SET node_id = 2 WHERE id = 2', 'volume slow/default/data (was in pool "slow" of member "one", is in'],
  ['UPDATE storage_volumes SET storage_pool_id = 2 WHERE id = 2', 'unknown to the source: volume fast/default/data'],
  ['DELETE FROM storage_volumes WHERE id = 4', 'volume slow/default/logs (was in pool "slow" of member "one" and pool'],
  ["INSERT INTO storage_volumes_snapshots VALUES (2, 'new')", 'unknown to the source: snapshot of volume slow/default/data/new'],
  ["INSERT INTO storage_volumes_snapshots VALUES (4, 'old')", 'snapshot of volume slow/default/logs/old (was in'],
  ['UPDATE storage_buckets SET node_id = 2', 'bucket slow/default/photos (was in pool "slow" of member "one", is in'],
  ['DELETE FROM storage_volumes_snapshots', 'since the takeover: snapshot of volume slow/default/logs/old'],
])('the way back notices: %s', (changes, loss) => {
  expect(lossesAfter(changes)).toContain(loss);
});

test('a member with a new name is no loss', () => {
  expect(lossesAfter("UPDATE nodes SET name = 'first' WHERE id = 1")).toBe('');
});
