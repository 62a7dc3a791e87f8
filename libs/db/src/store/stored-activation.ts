import { existsSync } from 'node:fs';
import { isReplicatedServiceThatRan, startsWithServer } from '@incus/api/instances/autostart.js';
import { Connection } from '../sqlite/connection.js';

/** Why a server has something to do although nobody asks it. */
export type Activation =
  'auto-started instances' | 'scheduled instance snapshots' | 'scheduled volume snapshots' | 'backup repositories' | 'notification targets';

const CONFIG = `SELECT i.id, c.key, c.value, 0 AS layer FROM instances i JOIN instances_config c ON c.instance_id = i.id
  UNION ALL SELECT i.id, c.key, c.value, -x.apply_order FROM instances i JOIN instances_profiles x ON x.instance_id = i.id
  JOIN profiles_config c ON c.profile_id = x.profile_id ORDER BY 1, 4`;

/**
 * Looks into the replica without a store, while the daemon does not run: on a server alone that is all there is.
 * @returns Undefined: nothing, or no replica.
 */
export function storedActivation(path: string): Activation | undefined {
  if (!existsSync(path)) return undefined;
  const connection = Connection.open(path, { readonly: true });
  try {
    const configs = new Map<number, Record<string, string>>();
    for (const { id, key, value } of connection.all<{ id: number; key: string; value: string }>(CONFIG))
      configs.set(id, { ...configs.get(id), [key]: value });
    const instances = [...configs.values()];
    if (instances.some(startsWithServer) || instances.some(isReplicatedServiceThatRan)) return 'auto-started instances';
    if (instances.some((config) => (config['snapshots.schedule'] ?? '') !== '')) return 'scheduled instance snapshots';
    const volumes = connection.get<{ count: number }>(
      `SELECT COUNT(*) AS count FROM storage_volumes v JOIN storage_volumes_config c ON c.storage_volume_id = v.id
       WHERE v.type = 2 AND c.key = 'snapshots.schedule' AND c.value <> ''`,
    );
    if ((volumes?.count ?? 0) > 0) return 'scheduled volume snapshots';
    const hasRows = (table: string): boolean =>
      connection.get('SELECT 1 FROM sqlite_schema WHERE name = ?', table) !== undefined &&
      connection.get(`SELECT 1 FROM ${table}`) !== undefined;
    if (hasRows('backup_repositories')) return 'backup repositories';
    return hasRows('notification_targets') ? 'notification targets' : undefined;
  } finally {
    connection.close();
  }
}
