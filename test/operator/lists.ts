/**
 * The lists that the operator reads after each step. All of them together cost more than a command, so one query tells which have
 * changed. Instances are always listed, because their state is not in the database.
 */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { Api } from '../harness/daemons/api-call.js';

const volumeRows = (pool: string): string => `
  SELECT id || name || project_id || ifnull(node_id, '') || content_type
    || ifnull((SELECT value FROM storage_volumes_config WHERE storage_volume_id = v.id AND key = '${APPLY_KEYS.set}'), '') AS row
  FROM storage_volumes_all v
  WHERE type = 2 AND storage_pool_id = (SELECT id FROM storage_pools WHERE name = '${pool}')`;
const bucketRows = `SELECT id || name || project_id || storage_pool_id || node_id AS row FROM storage_buckets`;
const describedRows = (table: string, name: string): string => `SELECT id || ${name} || description AS row FROM ${table}`;

/** The path of each list, and a query for the rows behind it. */
const ROWS = {
  'cluster/members': `SELECT name || state AS row FROM nodes`,
  profiles: `SELECT name AS row FROM profiles UNION ALL SELECT profile_device_id || value FROM profiles_devices_config`,
  networks: `SELECT name || type || state AS row FROM networks`,
  'network-acls': describedRows('networks_acls', 'name'),
  'network-address-sets': describedRows('networks_address_sets', 'name'),
  'network-zones': describedRows('networks_zones', 'name'),
  records: describedRows('networks_zones_records', 'name'),
  forwards: describedRows('networks_forwards', 'listen_address'),
  'load-balancers': describedRows('networks_load_balancers', 'listen_address'),
  keys: describedRows('storage_buckets_keys', 'access_key'),
  'x-backup-repositories': `SELECT name AS row FROM backup_repositories`,
  'storage-pools/default/volumes/custom': volumeRows('default'),
  'storage-pools/other/volumes/custom': volumeRows('other'),
  'storage-pools/shared/volumes/custom': volumeRows('shared'),
  'storage-pools/default/buckets': bucketRows,
  'storage-pools/other/buckets': bucketRows,
};
const QUERY = `SELECT ${Object.values(ROWS)
  .map((rows) => `(SELECT group_concat(row) FROM (${rows}))`)
  .join()}`;

export type ListPath = keyof typeof ROWS;
/** @param url For a list that lies below an object. */
export type ReadList = <T>(path: ListPath, url?: string) => Promise<T[]>;

export class Lists {
  private readonly known = new Map<string, { readonly rows: unknown; readonly list: unknown[] }>();

  /** The next reader asks for every list. */
  forget(): void {
    this.known.clear();
  }

  async reader(api: Api): Promise<ReadList> {
    const { status, error, metadata } = await api.call('POST', '/internal/sql', { body: { database: 'global', query: QUERY } });
    if (status !== 200) throw new Error(`POST /internal/sql: ${status} ${error}`);
    const { Results } = metadata as { Results: [{ rows: [unknown[]] }] };
    return async <T>(path: ListPath, url = `/1.0/${path}?recursion=1${path.startsWith('storage-pools/') ? '&all-projects=true' : ''}`) => {
      const rows = Results[0].rows[0][Object.keys(ROWS).indexOf(path)];
      if (rows === null) return [];
      const known = this.known.get(url);
      if (known !== undefined && known.rows === rows) return known.list as T[];
      const list = await api.get<T[]>(url);
      this.known.set(url, { rows, list });
      return list;
    };
  }
}
