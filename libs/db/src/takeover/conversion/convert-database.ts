import { WARNING_TYPES } from '@incus/api/server/warning-types.js';
import { NODE_ROLES } from '../../repositories/cluster/nodes.repository.js';
import type { Connection } from '../../sqlite/connection.js';
import type { SourceDatabase } from '../source-database.js';
import { foreignTables, writeTakenDatabase } from '../taken-database.js';
import { carryAccessRules, type ScriptletCheck } from './access-rules.js';
import { adjustKeys } from './changed-keys.js';
import { ROUND_TABLE } from '../source-statements.js';
import { change, type Finding, obstacle } from '../finding.js';
import { upgradeRows } from './older-versions.js';
import type { SourceFacts } from '../source-facts.js';
import { MEMBER_OF_VOLUME } from '../source-volumes.js';
import { keepVmHardware } from './vm-hardware.js';
import { adjustBuckets } from './buckets.js';

/** Tables that need no successor: running operations, the Raft membership, and those that `access-rules.ts` reads. */
const FORGOTTEN =
  /^(schema|operations|.*_ref|raft_.*|certificates.*|identities.*|auth_groups.*|identity_provider_groups.*|oidc_.*|secrets.*|replicators.*)$/;

/** User-facing names of the objects in these tables. */
const FEATURES: Readonly<Record<string, string>> = {
  placement_groups: 'placement groups',
  cluster_links: 'cluster links',
};

export interface Conversion {
  /** Our state directory. */
  readonly dir: string;
  readonly checkScriptlet: ScriptletCheck;
  /** Adds rows that only this takeover knows, in the same transaction. */
  readonly finish?: ((taken: Connection) => void) | undefined;
}

/** Writes our database with everything that the source has. @returns What changes, and what blocks the takeover. */
export function convertDatabase(
  file: string,
  source: SourceDatabase,
  server: SourceFacts,
  { dir, checkScriptlet, finish }: Conversion,
): Finding[] {
  const findings: Finding[] = [];
  writeTakenDatabase(file, source, Date.now(), (taken) => {
    if (server.kind === 'lxd') {
      upgradeRows(taken, source);
      keepDomains(taken);
    }
    findings.push(...carryAccessRules(taken, source, server.kind, checkScriptlet), ...adjustKeys(taken), ...adjustRoles(taken));
    findings.push(...adjustBuckets(taken, source, server));
    keepVmHardware(taken, source, server);
    adjustPaths(taken, server.dir, dir);
    adjustProjects(taken);
    keepLaterMounts(taken);
    forgetShifts(taken);
    taken.run(`UPDATE storage_volumes AS v SET node_id = ${MEMBER_OF_VOLUME} WHERE node_id IS NULL`);
    fillLists(taken);
    adjustPeers(taken, source);
    adjustWarnings(taken, server.kind);
    if (!server.isClustered) taken.run('DELETE FROM certificates WHERE type = 2');
    finish?.(taken);
    taken.run('UPDATE nodes SET schema = (SELECT MAX(version) FROM schema), api_extensions = 0, heartbeat = NULL');
  });
  return [...findings, ...withoutPlace(source)];
}

function withoutPlace(source: SourceDatabase): Finding[] {
  const tables = foreignTables(source).filter((table) => !FORGOTTEN.test(table) && table !== ROUND_TABLE);
  // The main table of an object has the shortest name.
  const things = tables.filter((table) => !tables.some((other) => other !== table && table.startsWith(`${other}_`)));
  return things.map((table) => obstacle(FEATURES[table] ?? `table ${table}`, 'are not available here', 'Delete them on the source'));
}

/** Instances in bridges (type 0) and networks of OVN (3) stay `NAME.lxd`: the default here is `incus`. */
function keepDomains(taken: Connection): void {
  taken.run(`INSERT INTO networks_config (network_id, key, value) SELECT id, 'dns.domain', 'lxd' FROM networks
    WHERE type IN (0, 3) AND id NOT IN (SELECT network_id FROM networks_config WHERE key = 'dns.domain')`);
}

/** In Incus and LXD, a disk shows what the host mounts below its source later, although its default propagation is `private`. */
function keepLaterMounts(taken: Connection): void {
  const hasHostPath = (table: string): string => `EXISTS (SELECT 1 FROM ${table} WHERE key = 'source' AND value GLOB '/*')`;
  taken.run(`INSERT INTO config (key, value) SELECT 'instances.disk.later_mounts', 'true'
    WHERE ${hasHostPath('instances_devices_config')} OR ${hasHostPath('profiles_devices_config')}`);
}

/** A role of Incus 7.0. */
const DATABASE_CLIENT = 3;

function adjustRoles(taken: Connection): Finding[] {
  const clients = taken.all<{ name: string }>('SELECT name FROM nodes JOIN nodes_roles ON node_id = id WHERE role = ?', DATABASE_CLIENT);
  taken.run(`DELETE FROM nodes_roles WHERE role NOT IN (${Object.values(NODE_ROLES).join()})`);
  return clients.map(({ name }) => change(`member "${name}"`, 'loses the role "database-client", and may become a voter'));
}

/** Pools and disks whose source lies below the state directory move with it. */
export function adjustPaths(taken: Connection, from: string, to: string): void {
  const tables = ['storage_pools_config', 'instances_devices_config', 'profiles_devices_config', 'instances_snapshots_devices_config'];
  for (const table of tables)
    taken.run(
      `UPDATE ${table} SET value = ? || substr(value, ?) WHERE key IN ('source', 'volatile.initial_source') AND substr(value, 1, ?) = ?`,
      ...[to, from.length + 1, from.length + 1, `${from}/`],
    );
}

/** Features that the source's version lacked are on in the default project and off in others. */
function adjustProjects(taken: Connection): void {
  for (const feature of ['images', 'networks', 'networks.zones', 'profiles', 'storage.buckets', 'storage.volumes'])
    taken.run("INSERT OR IGNORE INTO projects_config (project_id, key, value) VALUES (1, ?, 'true')", `features.${feature}`);
  taken.run("UPDATE projects SET description = 'Default Incus project' WHERE description = 'Default LXD project'");
  taken.run("UPDATE profiles SET description = 'Default Incus profile' WHERE description = 'Default LXD profile'");
}

/** Files are unshifted from now on: our daemon uses idmapped mounts. */
function forgetShifts(taken: Connection): void {
  for (const table of ['instances_config', 'instances_snapshots_config'])
    taken.run(`UPDATE ${table} SET value = '[]' WHERE key = 'volatile.last_state.idmap'`);
  for (const table of ['storage_volumes_config', 'storage_volumes_snapshots_config'])
    taken.run(`DELETE FROM ${table} WHERE key IN ('volatile.idmap.last', 'volatile.idmap.next')`);
}

/** Lists in one column, which the source leaves empty where nothing is in them. */
const LISTS = [
  ['networks_acls', 'ingress'],
  ['networks_acls', 'egress'],
  ['networks_forwards', 'ports'],
  ['networks_zones_records', 'entries'],
] as const;

function fillLists(taken: Connection): void {
  for (const [table, column] of LISTS) taken.run(`UPDATE ${table} SET ${column} = '[]' WHERE ${column} IN ('', 'null')`);
}

/** The source stores a peer's network by id once both sides have agreed, and by name before. We always store the name. */
function adjustPeers(taken: Connection, source: SourceDatabase): void {
  if (!source.has('networks_peers')) return;
  const peers = source.all<{ id: number; project: string | null; network: string | null }>(
    `SELECT p.id, COALESCE(p.target_network_project, o.name) AS project, COALESCE(p.target_network_name, n.name) AS network FROM networks_peers p
     LEFT JOIN networks n ON n.id = p.target_network_id LEFT JOIN projects o ON o.id = n.project_id`,
  );
  for (const { id, project, network } of peers)
    taken.run('UPDATE networks_peers SET target_project = ?, target_network = ? WHERE id = ?', project ?? '', network ?? '', id);
  if (!source.has('networks_integrations')) return;
  const remote = source.all<{ id: number; name: string }>(
    'SELECT p.id, i.name FROM networks_peers p JOIN networks_integrations i ON i.id = p.target_network_integration_id',
  );
  for (const { id, name } of remote) taken.run('UPDATE networks_peers SET target_integration = ? WHERE id = ?', name, id);
}

/** Warning types that only LXD has. Incus reused the second number, so later types are one lower here. */
const LXD_ONLY = { networkPriority: 10, maas: 16 };

/** Our daemon raises these again at its start if they still apply. */
const FOUND_AT_START = ['networkUnavailable', 'autostartFailure', 'instanceTypeNotOperational', 'storagePoolUnavailable'] as const;

function adjustWarnings(taken: Connection, kind: SourceFacts['kind']): void {
  if (kind === 'lxd') {
    taken.run('DELETE FROM warnings WHERE type_code IN (?, ?)', LXD_ONLY.networkPriority, LXD_ONLY.maas);
    // Two steps keep the unique index valid in between.
    taken.run('UPDATE warnings SET type_code = 1 - type_code WHERE type_code > ?', LXD_ONLY.maas);
    taken.run('UPDATE warnings SET type_code = -type_code WHERE type_code < 0');
  }
  for (const found of FOUND_AT_START) taken.run('DELETE FROM warnings WHERE type_code = ?', WARNING_TYPES[found].code);
}
