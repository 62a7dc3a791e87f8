import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { contentOf, lossesIn, placesOf } from '@incus/db/takeover/content.js';
import { remotePoolFindings } from '@incus/db/takeover/remote-pools.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { shiftedInCeph, shiftedTrees, unshiftedSql } from '../host/shifted-owners.js';
import { convert } from './convert.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-remote-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const MAP = `'[{"Isuid":true,"Isgid":true,"Hostid":1000000,"Nsid":0,"Maprange":65536}]'`;

/** `web` on member 2 has the volume `data`. `shop` on member 3 has `files` by a profile, from a project without volumes of its own. */
const CLUSTER = `
  CREATE TABLE nodes (id, name, address, arch);
  INSERT INTO nodes VALUES (1, 'one', 'a', 2), (2, 'two', 'b', 2), (3, 'three', 'c', 2);
  CREATE TABLE projects (id, name);
  INSERT INTO projects VALUES (1, 'default'), (2, 'team');
  CREATE TABLE projects_config (project_id, key, value);
  CREATE TABLE certificates (id, fingerprint, type, name, certificate);
  CREATE TABLE images (fingerprint, cached);
  CREATE TABLE storage_pools (id, name, driver);
  INSERT INTO storage_pools VALUES (1, 'rbd', 'ceph'), (2, 'fs', 'cephfs');
  CREATE TABLE instances (id, name, project_id, node_id, type);
  INSERT INTO instances VALUES (1, 'web', 1, 2, 0), (2, 'shop', 2, 3, 0);
  CREATE TABLE instances_config (instance_id, key, value);
  CREATE TABLE instances_snapshots (id, instance_id, name);
  CREATE TABLE instances_snapshots_config (instance_snapshot_id, key, value);
  CREATE TABLE instances_devices (id, instance_id, name, type);
  INSERT INTO instances_devices VALUES (1, 1, 'data', 2);
  CREATE TABLE instances_devices_config (instance_device_id, key, value);
  INSERT INTO instances_devices_config VALUES (1, 'pool', 'rbd'), (1, 'source', 'data');
  CREATE TABLE profiles (id, name, project_id);
  INSERT INTO profiles VALUES (1, 'default', 1);
  CREATE TABLE instances_profiles (instance_id, profile_id);
  INSERT INTO instances_profiles VALUES (2, 1);
  CREATE TABLE profiles_devices (id, profile_id, name, type);
  INSERT INTO profiles_devices VALUES (1, 1, 'files', 2);
  CREATE TABLE profiles_devices_config (profile_device_id, key, value);
  INSERT INTO profiles_devices_config VALUES (1, 'pool', 'fs'), (1, 'source', 'files/inner');
  CREATE TABLE storage_volumes (id, name, type, project_id, storage_pool_id, node_id);
  INSERT INTO storage_volumes VALUES (1, 'web', 0, 1, 1, NULL), (2, 'shop', 0, 2, 1, NULL), (3, 'data', 2, 1, 1, NULL),
    (4, 'files', 2, 1, 2, NULL), (5, 'file', 2, 1, 2, NULL);
  CREATE TABLE storage_volumes_config (storage_volume_id, key, value);
  INSERT INTO storage_volumes_config VALUES (3, 'volatile.idmap.last', ${MAP}), (4, 'volatile.idmap.last', ${MAP});
  CREATE TABLE storage_volumes_snapshots (id, storage_volume_id, name);
  INSERT INTO storage_volumes_snapshots VALUES (11, 3, 'early'), (13, 3, 'late'), (12, 3, 'shifted'), (14, 4, 'old');
  CREATE TABLE storage_volumes_snapshots_config (storage_volume_snapshot_id, key, value);
  INSERT INTO storage_volumes_snapshots_config VALUES (11, 'volatile.idmap.last', '[]'), (12, 'volatile.idmap.last', ${MAP}),
    (13, 'volatile.idmap.last', '[]');`;

const source = SourceDatabase.fromDump(CLUSTER);

test('a remote volume gets the member of its instance, which does not block the way back', () => {
  const file = join(folder, 'taken.db');
  const server = { kind: 'incus', version: '6.0.4', label: '', isClustered: true, member: 'one', dir: '/a', daemon: undefined } as const;
  convert(file, source, server, '/a');
  const taken = SourceDatabase.fromFile(file);
  const members = taken.rows('storage_volumes').map((row) => [row['name'], row['node_id']]);
  expect(Object.fromEntries(members)).toEqual({ web: 2, shop: 3, data: 2, files: 3, file: 1 });
  expect(lossesIn(taken, { content: contentOf(source), places: placesOf(source) })).toEqual([]);
  taken.close();
});

test('each member changes only its own volumes, and RBD snapshots keep their order', () => {
  expect([1, 2, 3].map((member) => shiftedTrees(source, member, '').map(({ path }) => path))).toEqual([
    [],
    ['rbd/custom/default_data', 'rbd/custom-snapshots/default_data/shifted', 'rbd/custom-snapshots/default_data/late'],
    ['fs/custom/default_files', 'fs/custom-snapshots/default_files/old'],
  ]);
  const restored = SourceDatabase.fromDump(CLUSTER + unshiftedSql(2, []));
  expect(restored.all("SELECT storage_volume_id AS id FROM storage_volumes_config WHERE value = '[]'")).toEqual([{ id: 3 }]);
});

test('shifted snapshots are a change on RBD, and an obstacle on CephFS', () => {
  expect([2, 3].flatMap((member) => shiftedInCeph(shiftedTrees(source, member, ''), source))).toMatchObject([
    { kind: 'change', about: 'storage pool "rbd"' },
    { kind: 'obstacle', about: 'snapshot "default_files/old" in storage pool "fs"' },
  ]);
});

test.each([
  ['', 'fs/file', []],
  ['', 'rbd/data', ['volume "rbd/data"']],
  ['INSERT INTO instances_profiles VALUES (1, 1)', '', ['volume "fs/files" of project "default"']],
  ["INSERT INTO instances_profiles VALUES (1, 1); INSERT INTO projects_config VALUES (2, 'features.storage.volumes', 'true')", '', []],
  ["INSERT INTO storage_volumes VALUES (6, 'web', 0, 1, 1, 3)", '', ['storage pool "rbd"']],
])('after %j and with images in %j, the obstacles are %j', (changes, images, obstacles) => {
  const local = SourceDatabase.fromDump(
    `CREATE TABLE config (key, value); INSERT INTO config VALUES ('storage.images_volume', '${images}')`,
  );
  expect(remotePoolFindings(SourceDatabase.fromDump(CLUSTER + changes), local).map(({ about }) => about)).toEqual(obstacles);
});
