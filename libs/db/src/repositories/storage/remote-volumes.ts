/**
 * Volumes in pools on the network. Every member reaches them, and Incus stores no member for them. Our rows name a holder: the member
 * that makes all changes to the volume, so that they run one after the other, and its schedules once.
 */
import { REMOTE_DRIVERS } from '@incus/api/storage/storage-pool.js';
import type { Tx, View } from '../../store/store.js';
import { findStorageVolume, findVolumeById, IS_REMOTE, type StorageVolumeRecord, type VolumeKey } from './storage-volume-rows.js';

export interface RemoteVolume extends StorageVolumeRecord {
  readonly driver: string;
}

/** Undefined for a local or missing pool. */
export function remoteDriverOf(view: View, pool: string): string | undefined {
  const driver = view.get<{ driver: string }>('SELECT driver FROM storage_pools WHERE name = ?', pool)?.driver;
  return driver !== undefined && REMOTE_DRIVERS.includes(driver) ? driver : undefined;
}

/** Undefined unless the custom volume exists and its pool is remote. */
export function findRemoteVolume(
  view: View,
  { pool, project, name }: Pick<VolumeKey, 'pool' | 'project' | 'name'>,
): RemoteVolume | undefined {
  const driver = remoteDriverOf(view, pool);
  if (driver === undefined) return undefined;
  const volume = findStorageVolume(view, { pool, project, name, type: 'custom' });
  return volume && { ...volume, driver };
}

/** The custom volumes in remote pools that a member holds. */
export const remoteVolumesOf = (view: View, nodeId: number): RemoteVolume[] =>
  view
    .all<{ id: number; driver: string }>(
      `SELECT v.id, sp.driver FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id
       WHERE v.type = 2 AND v.node_id = ? AND ${IS_REMOTE} ORDER BY v.id`,
      nodeId,
    )
    .flatMap(({ id, driver }) => {
      const volume = findVolumeById(view, id);
      return volume === undefined ? [] : [{ ...volume, driver }];
    });

/**
 * Before a member is removed: gives its custom volumes and cached images in remote pools to a member that has the pool.
 * @param preferred The ID of the heir, if that member has the pool.
 */
export function bequeathRemoteVolumes(tx: Tx, nodeId: number, preferred: number): void {
  const rows = tx.all<{ id: number; heir: number | null }>(
    `SELECT v.id, (SELECT pn.node_id FROM storage_pools_nodes pn WHERE pn.storage_pool_id = sp.id AND pn.node_id <> ?
       ORDER BY pn.state = 1 DESC, pn.node_id = ? DESC, pn.node_id LIMIT 1) AS heir
     FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id WHERE v.type IN (1, 2) AND v.node_id = ? AND ${IS_REMOTE}`,
    nodeId,
    preferred,
    nodeId,
  );
  for (const { id, heir } of rows) if (heir !== null) tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', heir, id);
}
