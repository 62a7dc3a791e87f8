import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { Connection } from '@incus/db/sqlite/connection.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { convert } from './convert.js';
import type { SourceServer } from '../host/source-server.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-convert-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const server = (version: string): SourceServer => ({
  kind: 'lxd',
  version,
  label: `LXD ${version}`,
  isClustered: false,
  member: 'none',
  dir: '/var/lib/lxd',
  daemon: { socket: '', units: [], snap: '', argv: [], env: {} },
});

/** Only the columns that LXD 4.0 has: no states of networks, no description of certificates, texts that may be absent. */
const LXD_4 = `
  CREATE TABLE nodes (id INTEGER PRIMARY KEY, name TEXT, description TEXT, address TEXT, schema INTEGER, api_extensions INTEGER, heartbeat DATETIME, pending INTEGER, arch INTEGER);
  INSERT INTO nodes VALUES (1, 'none', '', '0.0.0.0', 33, 190, '2020-04-01 10:00:00+00:00', 0, 2);
  CREATE TABLE projects (id INTEGER PRIMARY KEY, name TEXT, description TEXT);
  INSERT INTO projects VALUES (1, 'default', 'Default LXD project');
  CREATE TABLE projects_config (id INTEGER PRIMARY KEY, project_id INTEGER, key TEXT, value TEXT);
  INSERT INTO projects_config VALUES (1, 1, 'features.images', 'true');
  CREATE TABLE config (id INTEGER PRIMARY KEY, key TEXT, value TEXT);
  INSERT INTO config VALUES (1, 'core.trust_password', 'secret'), (2, 'images.auto_update_interval', '12'), (3, 'user.note', 'kept'), (4, 'core.proxy_http', '');
  CREATE TABLE certificates (id INTEGER PRIMARY KEY, fingerprint TEXT, type INTEGER, name TEXT, certificate TEXT);
  INSERT INTO certificates VALUES (1, 'ab', 1, 'me', 'PEM');
  CREATE TABLE profiles (id INTEGER PRIMARY KEY, name TEXT, description TEXT, project_id INTEGER);
  INSERT INTO profiles VALUES (1, 'default', 'Default LXD profile', 1);
  CREATE TABLE profiles_config (id INTEGER PRIMARY KEY, profile_id INTEGER, key TEXT, value TEXT);
  INSERT INTO profiles_config VALUES (1, 1, 'security.devlxd', 'false'), (2, 1, 'limits.network.priority', '3');
  CREATE TABLE instances (id INTEGER PRIMARY KEY, node_id INTEGER, name TEXT, architecture INTEGER, type INTEGER, ephemeral INTEGER, creation_date DATETIME,
    stateful INTEGER, last_use_date DATETIME, description TEXT, project_id INTEGER, expiry_date DATETIME);
  INSERT INTO instances VALUES (7, 1, 'web', 2, 0, 0, '2020-04-01 10:00:00.5+00:00', 0, '2020-04-02 10:00:00+02:00', NULL, 1, '0001-01-01 00:00:00+00:00');
  CREATE TABLE instances_config (id INTEGER PRIMARY KEY, instance_id INTEGER, key TEXT, value TEXT);
  INSERT INTO instances_config VALUES (1, 7, 'volatile.last_state.idmap', '[{"Isuid":true}]'), (2, 7, 'volatile.last_state.power', 'RUNNING'), (3, 7, 'security.devlxd.images', 'true');
  CREATE TABLE networks (id INTEGER PRIMARY KEY, name TEXT, description TEXT);
  INSERT INTO networks VALUES (1, 'lxdbr0', NULL);
  CREATE TABLE networks_nodes (id INTEGER PRIMARY KEY, network_id INTEGER, node_id INTEGER);
  INSERT INTO networks_nodes VALUES (1, 1, 1);
  CREATE TABLE storage_pools (id INTEGER PRIMARY KEY, name TEXT, driver TEXT, description TEXT, state INTEGER);
  INSERT INTO storage_pools VALUES (1, 'default', 'dir', NULL, 1);
  CREATE TABLE storage_pools_config (id INTEGER PRIMARY KEY, storage_pool_id INTEGER, node_id INTEGER, key TEXT, value TEXT);
  INSERT INTO storage_pools_config VALUES (1, 1, 1, 'source', '/var/lib/lxd/storage-pools/default');
  CREATE TABLE warnings (id INTEGER PRIMARY KEY, node_id INTEGER, type_code INTEGER, uuid TEXT, status INTEGER, first_seen_date DATETIME, last_seen_date DATETIME, last_message TEXT, count INTEGER);
  INSERT INTO warnings VALUES (1, 1, 10, 'a', 1, '', '', '', 1), (2, 1, 14, 'b', 1, '', '', '', 1), (3, 1, 19, 'c', 1, '', '', '', 1), (4, 1, 23, 'd', 1, '', '', '', 1);
`;

function converted(dump: string, version: string): { readonly taken: Connection; readonly said: string[] } {
  const file = join(folder, `${version}.db`);
  const findings = convert(file, SourceDatabase.fromDump(dump), server(version), '/var/lib/incus');
  return { taken: Connection.open(file, { readonly: true }), said: findings.map(({ kind, about, what }) => `${kind}: ${about} ${what}`) };
}

test('a VM of LXD keeps its hardware and its PCI ports', () => {
  const vm = `INSERT INTO instances SELECT 8, 1, 'vm', 2, 1, 0, creation_date, 0, last_use_date, '', 1, expiry_date FROM instances;
    INSERT INTO instances_config VALUES (9, 8, 'volatile.eth0.bus', '6');`;
  const { taken } = converted(LXD_4 + vm, '4.0.8');
  const keys = taken.all(
    "SELECT instance_id AS id, value FROM instances_config WHERE key IN ('image.vm_hardware', 'volatile.eth0.bus') ORDER BY key",
  );
  taken.close();
  expect(keys).toEqual(['lxd', '6'].map((value) => ({ id: 8, value })));
});

test('a server with a disk from the host keeps showing later mounts', () => {
  const disk = `CREATE TABLE instances_devices (id INTEGER PRIMARY KEY, instance_id INTEGER, name TEXT, type INTEGER);
    INSERT INTO instances_devices VALUES (1, 7, 'media', 2);
    CREATE TABLE instances_devices_config (id INTEGER PRIMARY KEY, instance_device_id INTEGER, key TEXT, value TEXT);
    INSERT INTO instances_devices_config VALUES (1, 1, 'source', '/mnt'), (2, 1, 'path', '/media');`;
  const { taken } = converted(LXD_4 + disk, '4.0.7');
  const setting = taken.get("SELECT value FROM config WHERE key = 'instances.disk.later_mounts'");
  taken.close();
  expect(setting).toEqual({ value: 'true' });
});

test('rows of LXD 4.0 get what later versions added', () => {
  const { taken, said } = converted(LXD_4, '4.0.9');
  expect(taken.all('SELECT id, name, creation_date, last_use_date, expiry_date, description FROM instances')).toEqual([
    {
      id: 7,
      name: 'web',
      creation_date: '2020-04-01T10:00:00.5Z',
      last_use_date: '2020-04-02T10:00:00+02:00',
      expiry_date: null,
      description: '',
    },
  ]);
  expect(taken.all('SELECT key, value FROM instances_config ORDER BY key')).toEqual([
    { key: 'security.guestapi.images', value: 'true' },
    { key: 'volatile.last_state.idmap', value: '[]' },
    { key: 'volatile.last_state.power', value: 'RUNNING' },
  ]);
  expect(taken.all('SELECT name, project_id, state, type FROM networks')).toEqual([{ name: 'lxdbr0', project_id: 1, state: 1, type: 0 }]);
  expect(taken.all('SELECT state FROM networks_nodes')).toEqual([{ state: 1 }]);
  expect(taken.all('SELECT value FROM storage_pools_config')).toEqual([{ value: '/var/lib/incus/storage-pools/default' }]);
  expect(taken.all('SELECT key, value FROM config ORDER BY key')).toEqual([
    { key: 'images.auto_update_interval', value: '12' },
    { key: 'user.note', value: 'kept' },
  ]);
  expect(taken.all('SELECT key FROM profiles_config')).toEqual([{ key: 'security.guestapi' }]);
  expect(taken.all('SELECT name, restricted, description FROM certificates')).toEqual([{ name: 'me', restricted: 0, description: '' }]);
  expect(taken.all('SELECT description FROM projects')).toEqual([{ description: 'Default Incus project' }]);
  expect(taken.all('SELECT COUNT(*) AS count FROM projects_config')).toEqual([{ count: 6 }]);
  // Network priorities are gone, the later ones have other numbers, and what the daemon finds out itself is left to it.
  expect(taken.all('SELECT uuid, type_code FROM warnings ORDER BY uuid')).toEqual([
    { uuid: 'b', type_code: 14 },
    { uuid: 'c', type_code: 18 },
  ]);
  expect(said).toEqual([
    'change: server configuration key "core.trust_password" is not taken over (removed, use trust tokens)',
    'change: profile "default" loses the key "limits.network.priority" (removed, use limits.priority of NICs)',
  ]);
  taken.close();
});

test('identities of LXD 5.21 are certificates again, and what has no place is named', () => {
  const dump = `${LXD_4}
    DROP TABLE certificates;
    CREATE TABLE identities (id INTEGER PRIMARY KEY, auth_method INTEGER, type INTEGER, identifier TEXT, name TEXT, metadata TEXT);
    INSERT INTO identities VALUES (1, 1, 1, 'aa', 'guest', '{"cert":"PEM1"}'), (2, 1, 2, 'bb', 'admin', '{"cert":"PEM2"}'), (3, 2, 5, 'me@example.net', 'Me', '{"subject":"x"}');
    CREATE TABLE identities_projects (identity_id INTEGER, project_id INTEGER);
    INSERT INTO identities_projects VALUES (1, 1);
    CREATE TABLE placement_groups (id INTEGER PRIMARY KEY, name TEXT);
    CREATE TABLE placement_groups_config (id INTEGER PRIMARY KEY, key TEXT);
    INSERT INTO placement_groups VALUES (1, 'web');
    INSERT INTO placement_groups_config VALUES (1, 'policy');`;
  const { taken, said } = converted(dump, '5.21.3');
  expect(taken.all('SELECT fingerprint, type, name, certificate, restricted FROM certificates ORDER BY id')).toEqual([
    { fingerprint: 'aa', type: 1, name: 'guest', certificate: 'PEM1', restricted: 1 },
    { fingerprint: 'bb', type: 1, name: 'admin', certificate: 'PEM2', restricted: 0 },
  ]);
  expect(taken.all('SELECT certificate_id, project_id FROM certificates_projects')).toEqual([{ certificate_id: 1, project_id: 1 }]);
  expect([said[0], said.at(-1)]).toEqual(['change: logins of Me are not taken over', 'obstacle: placement groups are not available here']);
  taken.close();
});

/** What Incus 7.0 has that LXD has not: peers with a type, and backups of the root disk alone. */
const INCUS_7 = `${LXD_4}
  DROP TABLE networks;
  CREATE TABLE networks (id INTEGER PRIMARY KEY, project_id INTEGER, name TEXT, description TEXT, state INTEGER, type INTEGER);
  INSERT INTO networks VALUES (1, 1, 'incusbr0', '', 1, 0), (2, 1, 'blue', '', 1, 3), (3, 1, 'green', '', 1, 3);
  CREATE TABLE networks_peers (id INTEGER PRIMARY KEY, network_id INTEGER, name TEXT, description TEXT, type INTEGER, target_network_project TEXT,
    target_network_name TEXT, target_network_id INTEGER, target_network_integration_id INTEGER);
  INSERT INTO networks_peers VALUES (1, 2, 'agreed', '', 0, NULL, NULL, 3, NULL), (2, 3, 'asked', '', 0, 'default', 'later', NULL, NULL),
    (3, 2, 'far', '', 1, NULL, NULL, NULL, 1);
  CREATE TABLE networks_integrations (id INTEGER PRIMARY KEY, name TEXT, description TEXT, type INTEGER);
  INSERT INTO networks_integrations VALUES (1, 'ic', '', 0);
  CREATE TABLE instances_backups (id INTEGER PRIMARY KEY, instance_id INTEGER, name TEXT, creation_date DATETIME, expiry_date DATETIME,
    container_only INTEGER, optimized_storage INTEGER, root_only INTEGER);
  INSERT INTO instances_backups VALUES (1, 7, 'web/b0', '2026-01-02 03:04:05+00:00', '0001-01-01 00:00:00+00:00', 0, 1, 0);`;

test('peers of networks and backups of Incus 7.0', () => {
  const { taken, said } = converted(INCUS_7, '7.0.0');
  expect(taken.all('SELECT name, target_project, target_network, target_integration FROM networks_peers ORDER BY id')).toEqual([
    { name: 'agreed', target_project: 'default', target_network: 'green', target_integration: '' },
    { name: 'asked', target_project: 'default', target_network: 'later', target_integration: '' },
    { name: 'far', target_project: '', target_network: '', target_integration: 'ic' },
  ]);
  expect(taken.all('SELECT name FROM instances_backups')).toEqual([{ name: 'web/b0' }]);
  expect(said.filter((line) => line.startsWith('obstacle'))).toEqual([]);
  taken.close();
});

const VOLUMES = `
  CREATE TABLE storage_volumes (id INTEGER PRIMARY KEY, name TEXT, storage_pool_id INTEGER, node_id INTEGER, type INTEGER, project_id INTEGER);
  INSERT INTO storage_volumes VALUES (1, 'web', 1, 1, 0, 1), (2, 'machine', 1, 1, 3, 1);`;

test('LXD 4.0 has no groups of members, no content types, and its own name for thin pools', () => {
  const dump = `${LXD_4} ${VOLUMES}
    INSERT INTO nodes VALUES (2, 'two', '', '192.0.2.2:8443', 33, 190, NULL, 0, 2);
    INSERT INTO storage_pools VALUES (2, 'thin', 'lvm', NULL, 1), (3, 'thick', 'lvm', NULL, 1);
    INSERT INTO storage_pools_config VALUES (2, 3, NULL, 'lvm.use_thinpool', 'false'), (3, 2, 2, 'lvm.thinpool_name', 'mine');
    UPDATE instances SET creation_date = 1500000000;`;
  const { taken } = converted(dump, '4.0.0');
  expect(taken.all('SELECT node_id FROM nodes_cluster_groups ORDER BY 1')).toEqual([{ node_id: 1 }, { node_id: 2 }]);
  expect(taken.all('SELECT name FROM storage_volumes WHERE content_type = 1')).toEqual([{ name: 'machine' }]);
  expect(taken.all("SELECT value FROM storage_pools_config WHERE key = 'lvm.thinpool_name' ORDER BY node_id")).toEqual([
    { value: 'LXDThinPool' },
    { value: 'mine' },
  ]);
  expect(taken.get('SELECT creation_date FROM instances')).toEqual({ creation_date: '2017-07-14T02:40:00.000Z' });
  taken.close();
});

test('OIDC users of LXD 5.21 do not become administrators, and its volumes lose their ids', () => {
  const dump = `${LXD_4} ${VOLUMES}
    CREATE TABLE identities (id INTEGER PRIMARY KEY);
    INSERT INTO config VALUES (9, 'oidc.issuer', 'https://login.example.org');
    CREATE TABLE storage_volumes_config (id INTEGER PRIMARY KEY, storage_volume_id INTEGER, key TEXT, value TEXT);
    INSERT INTO storage_volumes_config VALUES (1, 1, 'volatile.uuid', 'x'), (2, 1, 'user.note', 'kept');`;
  const { taken, said } = converted(dump, '5.21.0');
  expect(said).toContain('change: users of OpenID Connect have no rights until they are in a group');
  expect(taken.all('SELECT key FROM storage_volumes_config')).toEqual([{ key: 'user.note' }]);
  taken.close();
});

test('OCI containers of Incus 7.0 are taken over, and its role "database-client" is named', () => {
  const dump = `${INCUS_7}
    INSERT INTO instances_config VALUES (9, 7, 'volatile.container.oci', 'true');
    CREATE TABLE nodes_roles (node_id INTEGER, role INTEGER);
    INSERT INTO nodes_roles VALUES (1, 2), (1, 3);`;
  const { taken, said } = converted(dump, '7.0.2');
  expect(taken.all("SELECT value FROM instances_config WHERE key = 'volatile.container.oci'")).toEqual([{ value: 'true' }]);
  expect(said).toContain('change: member "none" loses the role "database-client", and may become a voter');
  expect(taken.all('SELECT role FROM nodes_roles')).toEqual([{ role: 2 }]);
  taken.close();
});
