/**
 * Volumes in pools on the network or in a shared directory. Every member reaches them. Their rows name a holder: the member
 * that makes all changes to the volume, so that they run one after the other, and its schedules once.
 */
import type { Tx, View } from '../../store/store.js';
import { findStorageVolume, findVolumeById, IS_SHARED, type StorageVolumeRecord, type VolumeKey } from './storage-volume-rows.js';

export interface RemoteVolume extends StorageVolumeRecord {
  readonly driver: string;
}

/** Undefined for a missing pool, and for one that members do not share. */
export const sharedDriverOf = (view: View, pool: string): string | undefined =>
  view.get<{ driver: string }>(`SELECT driver FROM storage_pools sp WHERE name = ? AND ${IS_SHARED}`, pool)?.driver;

/** Undefined unless the custom volume exists and its pool is shared. */
export function findRemoteVolume(
  view: View,
  { pool, project, name }: Pick<VolumeKey, 'pool' | 'project' | 'name'>,
): RemoteVolume | undefined {
  const driver = sharedDriverOf(view, pool);
  if (driver === undefined) return undefined;
  const volume = findStorageVolume(view, { pool, project, name, type: 'custom' });
  return volume && { ...volume, driver };
}

/** The custom volumes in shared pools that a member holds. */
export const remoteVolumesOf = (view: View, nodeId: number): RemoteVolume[] =>
  view
    .all<{ id: number; driver: string }>(
      `SELECT v.id, sp.driver FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id
       WHERE v.type = 2 AND v.node_id = ? AND ${IS_SHARED} ORDER BY v.id`,
      nodeId,
    )
    .flatMap(({ id, driver }) => {
      const volume = findVolumeById(view, id);
      return volume === undefined ? [] : [{ ...volume, driver }];
    });

/**
 * Before a member is removed: gives its custom volumes and cached images in shared pools to a member that has the pool.
 * @param preferred The ID of the heir, if that member has the pool.
 */
export function bequeathRemoteVolumes(tx: Tx, nodeId: number, preferred: number): void {
  const rows = tx.all<{ id: number; heir: number | null }>(
    `SELECT v.id, (SELECT pn.node_id FROM storage_pools_nodes pn WHERE pn.storage_pool_id = sp.id AND pn.node_id <> ?
       ORDER BY pn.state = 1 DESC, pn.node_id = ? DESC, pn.node_id LIMIT 1) AS heir
     FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id WHERE v.type IN (1, 2) AND v.node_id = ? AND ${IS_SHARED}`,
    nodeId,
    preferred,
    nodeId,
  );
  for (const { id, heir } of rows) if (heir !== null) tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', heir, id);
}
