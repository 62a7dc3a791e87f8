import { conflict, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Tx, View } from '../../store/store.js';
import { admitBucket } from '../admission/admission.js';
import { replaceConfig } from '../core/config-rows.js';
import { type BucketName, type BucketRecord, listBuckets } from './storage-bucket-rows.js';
import { refuseWitness } from '../cluster/witnesses.js';
import { recordFinalKeep } from '../backups/backup-records.repository.js';

export { type BucketName, type BucketRecord, listBuckets };

export type NewBucket = Omit<BucketRecord, 'id' | 'location'>;

const CONFIG = { table: 'storage_buckets_config', owner: 'storage_bucket_id' };

/** Among the buckets of this member, and those of no member. */
export const findBucket = (view: View, nodeId: number, { pool, project, name }: BucketName): BucketRecord | undefined =>
  listBuckets(view, { pool, project, name }).find((bucket) => (bucket.nodeId ?? nodeId) === nodeId);

/** @throws Fault `not-found` */
export function getBucketById(view: View, id: number): BucketRecord {
  const [bucket] = listBuckets(view, { id });
  if (bucket === undefined) throw notFound('Storage bucket not found', coded('missing bucket'));
  return bucket;
}

/** An S3 URL has only the name, so it is unique on a member across all pools and projects. @throws Fault `conflict`, `invalid` */
export function admitNewBucket(view: View, bucket: NewBucket): void {
  const { name, nodeId, pool } = bucket;
  if (listBuckets(view, { name }).some((other) => other.nodeId === nodeId && (nodeId !== null || other.pool === pool)))
    throw conflict('A bucket for that name already exists', coded('name-taken'));
  refuseWitness(view, nodeId, 'storage buckets');
  admitBucket(view, bucket);
}

/** @returns The new key. @throws Fault as {@link admitNewBucket} */
export function insertBucket(tx: Tx, bucket: NewBucket): number {
  admitNewBucket(tx, bucket);
  const id = tx.nextId('storage_buckets');
  tx.run(
    `INSERT INTO storage_buckets (id, name, node_id, description, storage_pool_id, project_id)
     VALUES (?, ?, ?, ?, (SELECT id FROM storage_pools WHERE name = ?), (SELECT id FROM projects WHERE name = ?))`,
    ...[id, bucket.name, bucket.nodeId, bucket.description, bucket.pool, bucket.project],
  );
  replaceConfig(tx, { ...CONFIG, id }, bucket.config);
  return id;
}

/** @throws Fault `invalid` */
export function updateBucket(tx: Tx, bucket: BucketRecord, { description, config }: Pick<BucketRecord, 'description' | 'config'>): void {
  admitBucket(tx, { ...bucket, config }, bucket);
  tx.run('UPDATE storage_buckets SET description = ? WHERE id = ?', description, bucket.id);
  replaceConfig(tx, { ...CONFIG, id: bucket.id }, config);
}

/** @throws Fault `invalid` */
export function moveBucket(tx: Tx, bucket: BucketRecord, pool: string): void {
  admitBucket(tx, { ...bucket, pool }, bucket);
  tx.run('UPDATE storage_buckets SET storage_pool_id = (SELECT id FROM storage_pools WHERE name = ?) WHERE id = ?', pool, bucket.id);
}

export function deleteBucket(tx: Tx, id: number): void {
  recordFinalKeep(tx, { kind: 'bucket', id }, () => getBucketById(tx, id).config);
  tx.run('DELETE FROM storage_buckets WHERE id = ?', id);
}
