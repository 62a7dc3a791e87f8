/**
 * The lists that the operator reads after each step. All of them together cost more than a command, so one query tells which have
 * changed. Instances are always listed, because their state is not in the database.
 */
import type { Api } from '../harness/daemons/api-call.js';

const volumeRows = (pool: string): string => `
  SELECT id || name || project_id || ifnull(node_id, '') || content_type AS row FROM storage_volumes_all
  WHERE type = 2 AND storage_pool_id = (SELECT id FROM storage_pools WHERE name = '${pool}')`;
const bucketRows = `SELECT id || name || project_id || storage_pool_id || node_id AS row FROM storage_buckets`;

/** The path of each list, and a query for the rows behind it. */
const ROWS = {
  'cluster/members': `SELECT name || state AS row FROM nodes`,
  profiles: `SELECT name AS row FROM profiles UNION ALL SELECT profile_device_id || value FROM profiles_devices_config`,
  networks: `SELECT name || state AS row FROM networks`,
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
export type ReadList = <T>(path: ListPath) => Promise<T[]>;

export class Lists {
  private readonly known = new Map<ListPath, { readonly rows: unknown; readonly list: unknown[] }>();

  /** The next reader asks for every list. */
  forget(): void {
    this.known.clear();
  }

  async reader(api: Api): Promise<ReadList> {
    const { status, error, metadata } = await api.call('POST', '/internal/sql', { body: { database: 'global', query: QUERY } });
    if (status !== 200) throw new Error(`POST /internal/sql: ${status} ${error}`);
    const { Results } = metadata as { Results: [{ rows: [unknown[]] }] };
    return async <T>(path: ListPath) => {
      const [rows, known] = [Results[0].rows[0][Object.keys(ROWS).indexOf(path)], this.known.get(path)];
      if (known !== undefined && known.rows === rows) return known.list as T[];
      const list = await api.get<T[]>(`/1.0/${path}?recursion=1${path.startsWith('storage-pools/') ? '&all-projects=true' : ''}`);
      this.known.set(path, { rows, list });
      return list;
    };
  }
}
