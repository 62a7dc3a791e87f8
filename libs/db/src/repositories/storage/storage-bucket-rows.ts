import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { View } from '../../store/store.js';
import { configJson, parseConfig } from '../core/config-rows.js';
import { hasTable } from '../core/has-table.js';

export interface BucketName {
  readonly pool: string;
  readonly project: string;
  readonly name: string;
}

export interface BucketRecord extends BucketName {
  readonly id: number;
  /** Null: its pool is on the network. */
  readonly nodeId: number | null;
  /** Name of that member; empty without one. */
  readonly location: string;
  readonly description: string;
  readonly config: ConfigMap;
}

/** For a database file that is not migrated: that of a takeover's source, or one that is read before the store opens. */
export const hasBucketTables = (view: Pick<View, 'all'>): boolean => hasTable(view, 'storage_buckets');

const COLUMNS = { id: 'b.id', pool: 's.name', project: 'p.name', projectId: 'p.id', name: 'b.name', nodeId: 'b.node_id' } as const;

const SELECT = `SELECT b.id, s.name AS pool, p.name AS project, b.name, b.node_id AS nodeId, IFNULL(n.name, '') AS location, b.description,
  ${configJson('storage_buckets_config', 'storage_bucket_id', 'b.id')} AS config FROM storage_buckets b
  JOIN storage_pools s ON s.id = b.storage_pool_id JOIN projects p ON p.id = b.project_id LEFT JOIN nodes n ON n.id = b.node_id`;

/** The buckets that have all of these values, by name. */
export function listBuckets(
  view: View,
  filter: { readonly [Field in keyof typeof COLUMNS]?: string | number | undefined },
): BucketRecord[] {
  const fields = (Object.keys(COLUMNS) as (keyof typeof COLUMNS)[]).filter((field) => filter[field] !== undefined);
  const where = ['1', ...fields.map((field) => `${COLUMNS[field]} = ?`)].join(' AND ');
  return view
    .all<Omit<BucketRecord, 'config'> & { config: string }>(
      `${SELECT} WHERE ${where} ORDER BY b.name, p.name, s.name, n.name`,
      ...fields.map((field) => filter[field] ?? null),
    )
    .map((row) => ({ ...row, config: parseConfig(row.config) }));
}
