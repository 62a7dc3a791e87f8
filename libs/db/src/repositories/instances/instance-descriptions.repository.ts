import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig } from '../core/config-rows.js';
import { insertVolumeSnapshot } from '../storage/storage-volume-snapshots.repository.js';

/** An instance's volume has its type's number: containers 0 and 0, virtual machines 1 and 3. */
const OWN_VOLUME =
  'v.project_id = i.project_id AND v.name = i.name AND v.type = CASE i.type WHEN 0 THEN 0 ELSE 3 END AND (v.node_id IS NULL OR v.node_id = i.node_id)';

/** Key of the instance that a volume is of. */
export const instanceOfVolume = (view: View, volumeId: number): number | undefined =>
  view.get<{ id: number }>(`SELECT i.id FROM storage_volumes v JOIN instances i ON ${OWN_VOLUME} WHERE v.id = ?`, volumeId)?.id;

export const instanceOfDevice = (view: View, deviceId: number): number | undefined =>
  view.get<{ id: number }>('SELECT instance_id AS id FROM instances_devices WHERE id = ?', deviceId)?.id;

export const profileOfDevice = (view: View, deviceId: number): number | undefined =>
  view.get<{ id: number }>('SELECT profile_id AS id FROM profiles_devices WHERE id = ?', deviceId)?.id;

/** How many snapshots there are of an instance, and of its volume. They should be as many. */
export function snapshotCounts(view: View, instanceId: number): { readonly instanceSnapshots: number; readonly volumeSnapshots: number } {
  const row = view.get<{ own: number; volume: number }>(
    `SELECT (SELECT COUNT(*) FROM instances_snapshots WHERE instance_id = i.id) AS own,
     (SELECT COUNT(*) FROM storage_volumes v JOIN storage_volumes_snapshots s ON s.storage_volume_id = v.id WHERE ${OWN_VOLUME}) AS volume
     FROM instances i WHERE i.id = ?`,
    instanceId,
  );
  return { instanceSnapshots: row?.own ?? 0, volumeSnapshots: row?.volume ?? 0 };
}

/**
 * Gives snapshots of a member's instances the row of their volume where it is missing. It says what the volume says today.
 * @returns how many there were.
 */
export async function repairVolumeSnapshots(tx: Tx, nodeId: number): Promise<number> {
  const missing = tx.all<{ name: string; createdAt: string; volumeId: number; config: string }>(
    `SELECT s.name, s.creation_date AS createdAt, v.id AS volumeId, ${configJson('storage_volumes_config', 'storage_volume_id', 'v.id')} AS config
     FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id JOIN storage_volumes v ON ${OWN_VOLUME}
     WHERE i.node_id = ? AND NOT EXISTS (SELECT 1 FROM storage_volumes_snapshots x WHERE x.storage_volume_id = v.id AND x.name = s.name)
     ORDER BY s.id`,
    nodeId,
  );
  for (const { name, createdAt, volumeId, config } of missing) {
    const content = { description: 'Auto repaired', createdAt, expiresAt: undefined, config: parseConfig(config) };
    await insertVolumeSnapshot(tx, { volumeId, name, ...content });
  }
  return missing.length;
}
