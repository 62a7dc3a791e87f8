import { APPLY_KEYS, type ApplyKind, type ApplyName } from '@incus/api/server/apply.js';
import type { View } from '../../store/store.js';

/** The table of each kind, and the column by which its `_config` table refers to it. */
const TABLES: Readonly<Record<ApplyKind, readonly [table: string, column: string]>> = {
  pool: ['storage_pools', 'storage_pool_id'],
  project: ['projects', 'project_id'],
  'address-set': ['networks_address_sets', 'network_address_set_id'],
  acl: ['networks_acls', 'network_acl_id'],
  zone: ['networks_zones', 'network_zone_id'],
  network: ['networks', 'network_id'],
  volume: ['storage_volumes', 'storage_volume_id'],
  profile: ['profiles', 'profile_id'],
  instance: ['instances', 'instance_id'],
};

/** The objects of a kind whose mark of a set begins with `prefix`. */
export function markedObjects(view: View, kind: ApplyKind, prefix: string): (ApplyName & { readonly mark: string })[] {
  const [table, column] = TABLES[kind];
  const nameIn = (other: string, key: string, applies: boolean): string =>
    applies ? `IFNULL((SELECT name FROM ${other} WHERE id = o.${key}), '')` : "''";
  return view.all(
    `SELECT ? AS kind, o.name, c.value AS mark, ${nameIn('projects', 'project_id', kind !== 'pool' && kind !== 'project')} AS project,
       ${nameIn('storage_pools', 'storage_pool_id', kind === 'volume')} AS pool, ${nameIn('nodes', 'node_id', kind === 'volume')} AS location
     FROM ${table} o JOIN ${table}_config c ON c.${column} = o.id WHERE c.key = ? AND substr(c.value, 1, length(?)) = ? ORDER BY o.id DESC`,
    ...[kind, APPLY_KEYS.set, prefix, prefix],
  );
}

/** The instances of a project, by their members. */
export const instanceMembers = (view: View, project: string): { readonly id: number; readonly nodeId: number }[] =>
  view.all('SELECT i.id, i.node_id AS nodeId FROM instances i JOIN projects p ON p.id = i.project_id WHERE p.name = ?', project);
