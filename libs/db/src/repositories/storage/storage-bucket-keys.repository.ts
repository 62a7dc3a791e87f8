import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import type { Tx, View } from '../../store/store.js';

/** A bucket and its keys are one change of the database when they are imported, or move with a server. */
const KEYS_MAX = 1000;

export const listBucketKeys = (view: View, bucketId: number): StorageBucketKey[] =>
  view.all(
    `SELECT description, role, access_key AS "access-key", secret_key AS "secret-key", name FROM storage_buckets_keys
     WHERE storage_bucket_id = ? ORDER BY name`,
    bucketId,
  );

/** @throws Fault `not-found` */
export function getBucketKey(view: View, bucketId: number, name: string): StorageBucketKey {
  const key = listBucketKeys(view, bucketId).find((one) => one.name === name);
  if (key === undefined) throw notFound('Storage bucket key not found', coded('missing bucket key'));
  return key;
}

/** Different buckets may have the same access key, as an imported copy and its original do. @throws Fault `conflict` */
function requireFreeAccessKey(view: View, bucketId: number, key: StorageBucketKey): void {
  const sql = 'SELECT 1 FROM storage_buckets_keys WHERE storage_bucket_id = ? AND access_key = ? AND name <> ?';
  if (view.get(sql, bucketId, key['access-key'], key.name) !== undefined)
    throw conflict('A bucket key using that access key already exists', coded('already-exists'));
}

/** @throws Fault `invalid` */
export function requireRoomForKeys(count: number): void {
  if (count > KEYS_MAX) throw invalid(`A bucket can have at most ${KEYS_MAX} keys`);
}

/** @throws Fault `conflict`, `invalid` */
export function admitNewBucketKey(view: View, bucketId: number, key: StorageBucketKey): void {
  const names = view.all<{ name: string }>('SELECT name FROM storage_buckets_keys WHERE storage_bucket_id = ?', bucketId);
  if (names.some(({ name }) => name === key.name)) throw conflict('A bucket key for that name already exists', coded('name-taken'));
  requireRoomForKeys(names.length + 1);
  requireFreeAccessKey(view, bucketId, key);
}

/** @throws Fault as {@link admitNewBucketKey} */
export function insertBucketKey(tx: Tx, bucketId: number, key: StorageBucketKey): void {
  admitNewBucketKey(tx, bucketId, key);
  tx.run(
    'INSERT INTO storage_buckets_keys (id, storage_bucket_id, name, description, access_key, secret_key, role) VALUES (?, ?, ?, ?, ?, ?, ?)',
    ...[tx.nextId('storage_buckets_keys'), bucketId, key.name, key.description, key['access-key'], key['secret-key'], key.role],
  );
}

/** @throws Fault `conflict` */
export function updateBucketKey(tx: Tx, bucketId: number, key: StorageBucketKey): void {
  requireFreeAccessKey(tx, bucketId, key);
  tx.run(
    'UPDATE storage_buckets_keys SET description = ?, access_key = ?, secret_key = ?, role = ? WHERE storage_bucket_id = ? AND name = ?',
    ...[key.description, key['access-key'], key['secret-key'], key.role, bucketId, key.name],
  );
}

/** @throws Fault `not-found` */
export function deleteBucketKey(tx: Tx, bucketId: number, name: string): void {
  getBucketKey(tx, bucketId, name);
  tx.run('DELETE FROM storage_buckets_keys WHERE storage_bucket_id = ? AND name = ?', bucketId, name);
}

/** What the holder of a secret key may do. */
export interface BucketGrant {
  readonly bucketId: number;
  readonly accessKey: string;
  readonly secretKey: string;
  readonly role: string;
}

/** The keys of all buckets of a member. */
export function grantsOn(view: View, nodeId: number): BucketGrant[] {
  return view.all(
    `SELECT b.id AS bucketId, k.access_key AS accessKey, k.secret_key AS secretKey, k.role FROM storage_buckets_keys k
     JOIN storage_buckets b ON b.id = k.storage_bucket_id WHERE b.node_id = ? ORDER BY k.id`,
    nodeId,
  );
}
