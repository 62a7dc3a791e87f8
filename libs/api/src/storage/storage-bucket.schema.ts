import { configMap, patch, type Shape, struct, text, timestamp } from '../values/go-json.schema.js';
import type {
  StorageBucketBackupPost,
  StorageBucketBackupsPost,
  StorageBucketKeyPut,
  StorageBucketKeysPost,
  StorageBucketPut,
  StorageBucketsPost,
} from './storage-bucket.js';

const bucketFields = { config: configMap, description: text } satisfies Shape<StorageBucketPut>;
const keyFields = { description: text, role: text, 'access-key': text, 'secret-key': text } satisfies Shape<StorageBucketKeyPut>;

export const StorageBucketsPostSchema = struct<StorageBucketsPost>({ ...bucketFields, name: text });
export const StorageBucketPutSchema = struct<StorageBucketPut>(bucketFields);
export const StorageBucketPutPatchSchema = patch<StorageBucketPut>(bucketFields);
export const StorageBucketKeysPostSchema = struct<StorageBucketKeysPost>({ ...keyFields, name: text });
export const StorageBucketKeyPutSchema = struct<StorageBucketKeyPut>(keyFields);
export const StorageBucketBackupsPostSchema = struct<StorageBucketBackupsPost>({
  name: text,
  expires_at: timestamp,
  compression_algorithm: text,
});
export const StorageBucketBackupPostSchema = struct<StorageBucketBackupPost>({ name: text });
