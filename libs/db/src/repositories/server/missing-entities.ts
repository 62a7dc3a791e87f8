import type { View } from '../../store/store.js';

const IN_PROJECT = 'project_id = (SELECT id FROM projects WHERE name = ?)';
const IN_POOL = 'storage_pool_id = (SELECT id FROM storage_pools WHERE name = ?)';

/** @param path Below /1.0. @returns False also for a kind of object that is not listed here. */
export function isEntityMissing(view: View, project: string, path: readonly string[]): boolean {
  const [collection, name = '', part] = path;
  const last = path.at(-1) ?? '';
  const lacks = (rows: string, ...params: string[]): boolean => view.get(`SELECT 1 FROM ${rows}`, ...params) === undefined;
  const lacksInPool = (table: string): boolean => lacks(`${table} WHERE name = ? AND ${IN_PROJECT} AND ${IN_POOL}`, last, project, name);
  const network = `networks WHERE name = ? AND ${IN_PROJECT}`;
  const lacksInNetwork = (table: string): boolean =>
    lacks(`${table} WHERE listen_address = ? AND network_id = (SELECT id FROM ${network})`, last, name, project);
  switch (collection) {
    case 'instances':
      return lacks(`instances WHERE name = ? AND ${IN_PROJECT}`, name, project);
    case 'networks':
      if (part === 'forwards') return lacksInNetwork('networks_forwards');
      return part === 'load-balancers' ? lacksInNetwork('networks_load_balancers') : lacks(network, name, project);
    case 'network-address-sets':
      return lacks(`networks_address_sets WHERE name = ? AND ${IN_PROJECT}`, name, project);
    case 'storage-pools':
      if (part === 'volumes') return lacksInPool('storage_volumes');
      return part === 'buckets' ? lacksInPool('storage_buckets') : lacks('storage_pools WHERE name = ?', name);
    case 'certificates':
      return lacks('certificates WHERE fingerprint = ?', name);
    case 'x-auth':
      return name === 'tokens' && lacks('auth_tokens WHERE name = ?', last);
    case 'x-backup-repositories':
      return lacks('backup_repositories WHERE name = ?', name);
    case 'x-notification-targets':
      return lacks('notification_targets WHERE name = ?', name);
    default:
      return false;
  }
}
