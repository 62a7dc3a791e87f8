import type { SourceDatabase } from './source-database.js';

/** Selects the IDs of the instances or profiles that have the volume `v`, or a directory in it, as a disk. */
const withDisk = (owner: 'instance' | 'profile'): string => `SELECT d.${owner}_id FROM ${owner}s_devices d
  JOIN ${owner}s_devices_config dp ON dp.${owner}_device_id = d.id AND dp.key = 'pool'
  JOIN ${owner}s_devices_config ds ON ds.${owner}_device_id = d.id AND ds.key = 'source'
  WHERE dp.value = (SELECT name FROM storage_pools WHERE id = v.storage_pool_id) AND instr(ds.value || '/', v.name || '/') = 1`;

/** Follows `FROM`: the instances `x` that use the custom volume `v`. */
export const USERS_OF_VOLUME = `instances x WHERE v.type = 2
  AND x.id IN (${withDisk('instance')} UNION SELECT instance_id FROM instances_profiles WHERE profile_id IN (${withDisk('profile')}))
  AND v.project_id = IFNULL((SELECT f.project_id FROM projects_config f WHERE f.project_id = x.project_id
    AND f.key = 'features.storage.volumes' AND lower(f.value) IN ('true', '1', 'yes', 'on')), 1)`;

/**
 * The source gives a volume in a remote pool no member. The takeover gives it that of an instance that uses it, or else the first one. So
 * the instance starts only after its own member has changed the volume's owners.
 */
export const MEMBER_OF_VOLUME = `COALESCE(v.node_id,
  (SELECT x.node_id FROM instances x WHERE v.type IN (0, 3) AND x.project_id = v.project_id AND x.name = v.name),
  (SELECT MIN(x.node_id) FROM ${USERS_OF_VOLUME}),
  (SELECT MIN(id) FROM nodes))`;

/** A row of the source whose configuration has an id map. */
export interface IdMapRow {
  readonly of: 'instance' | 'snapshot' | 'volume';
  readonly id: number;
}

interface Volume {
  readonly id: number;
  readonly pool: string;
  readonly driver: string;
  readonly project: string;
  readonly name: string;
  readonly type: number;
  readonly instanceId: number | null;
  readonly idmap: string | null;
}

const VOLUMES = `SELECT v.id, s.name AS pool, s.driver, p.name AS project, v.name, v.type,
    (SELECT id FROM instances i WHERE v.type = 0 AND i.name = v.name AND i.project_id = v.project_id) AS instanceId, CASE v.type
    WHEN 0 THEN (SELECT c.value FROM instances i JOIN instances_config c ON c.instance_id = i.id AND c.key = 'volatile.last_state.idmap'
      WHERE i.name = v.name AND i.project_id = v.project_id)
    ELSE (SELECT value FROM storage_volumes_config WHERE storage_volume_id = v.id AND key = 'volatile.idmap.last') END AS idmap
  FROM storage_volumes v JOIN storage_pools s ON s.id = v.storage_pool_id JOIN projects p ON p.id = v.project_id
  WHERE v.type IN (0, 2) AND ${MEMBER_OF_VOLUME} = ?`;

/** Each snapshot has the id map of the time when it was taken. */
const SNAPSHOTS = {
  container: `SELECT s.id, s.name, c.value AS idmap FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.id = ?
    LEFT JOIN instances_snapshots_config c ON c.instance_snapshot_id = s.id AND c.key = 'volatile.last_state.idmap'`,
  custom: `SELECT s.id, s.name, c.value AS idmap FROM storage_volumes_snapshots s
    LEFT JOIN storage_volumes_snapshots_config c ON c.storage_volume_snapshot_id = s.id AND c.key = 'volatile.idmap.last'
    WHERE s.storage_volume_id = ?`,
};

/** A member's container and custom volumes, with the id map by which their files are shifted. */
export const volumesWithIdMaps = (source: SourceDatabase, nodeId: number): Volume[] => source.all(VOLUMES, nodeId);

export const snapshotsWithIdMaps = (
  source: SourceDatabase,
  type: keyof typeof SNAPSHOTS,
  volumeId: number,
): Pick<Volume, 'id' | 'name' | 'idmap'>[] => source.all(`${SNAPSHOTS[type]} ORDER BY s.id`, volumeId);

export const zfsPools = (source: SourceDatabase): { readonly name: string }[] =>
  source.all("SELECT name FROM storage_pools WHERE driver = 'zfs'");

export const cephPools = (source: SourceDatabase): { readonly name: string; readonly driver: string }[] =>
  source.all("SELECT name, driver FROM storage_pools WHERE driver IN ('ceph', 'cephfs')");

interface InstanceVolume {
  readonly name: string;
  readonly project: string;
  readonly pool: string;
  readonly type: number;
  readonly snapshots: number;
}

const INSTANCES = `SELECT i.name, p.name AS project, s.name AS pool, i.type,
  (SELECT COUNT(*) FROM instances_snapshots x WHERE x.instance_id = i.id) AS snapshots
  FROM instances i JOIN projects p ON p.id = i.project_id
  JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.type IN (0, 3) AND IFNULL(v.node_id, i.node_id) = i.node_id
  JOIN storage_pools s ON s.id = v.storage_pool_id WHERE i.node_id = ?`;

export const instanceVolumes = (source: SourceDatabase, nodeId: number): InstanceVolume[] => source.all(INSTANCES, nodeId);

/** Snapshots of ZFS, which come back as they were: see `ZfsTrees.rewrite`. */
const onZfs = (volume: string): string => `(SELECT 1 FROM storage_pools p WHERE p.id = ${volume}.storage_pool_id AND p.driver = 'zfs')`;

/**
 * A patch for the source's database that marks this member's files as unshifted, so that the restored source shifts them again.
 * Other members may be restored already, and would shift their files twice.
 * @param kept Rows whose files have their old owners back.
 */
export const unshiftedPatch = (nodeId: number, kept: readonly IdMapRow[]): string => `
  UPDATE instances_config SET value = '[]' WHERE key = 'volatile.last_state.idmap'
    AND instance_id IN (SELECT id FROM instances WHERE node_id = ${nodeId} AND id NOT IN (${idsOf(kept, 'instance')}));
  UPDATE instances_snapshots_config SET value = '[]' WHERE key = 'volatile.last_state.idmap' AND instance_snapshot_id IN (
    SELECT s.id FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id
    JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.type = i.type * 3
    WHERE i.node_id = ${nodeId} AND NOT EXISTS ${onZfs('v')} AND s.id NOT IN (${idsOf(kept, 'snapshot')}));
  UPDATE storage_volumes_config SET value = '[]' WHERE key = 'volatile.idmap.last'
    AND storage_volume_id IN (SELECT id FROM storage_volumes v WHERE ${MEMBER_OF_VOLUME} = ${nodeId} AND id NOT IN (${idsOf(kept, 'volume')}));
`;

const idsOf = (rows: readonly IdMapRow[], of: IdMapRow['of']): string => rows.flatMap((row) => (row.of === of ? [row.id] : [])).join();
