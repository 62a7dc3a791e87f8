/** `/1.0/storage-pools/{pool}/buckets`. Fields are in the order of the contract. */

import type { ConfigMap } from '../values/config-map.js';

export interface StorageBucketsPost extends StorageBucketPut {
  name: string;
}

export interface StorageBucketPut {
  config: ConfigMap;
  description: string;
}

export interface StorageBucket extends StorageBucketPut {
  name: string;
  s3_url: string;
  location: string;
  project: string;
}

export interface StorageBucketFull extends StorageBucket {
  backups: StorageBucketBackup[];
  keys: StorageBucketKey[];
}

export interface StorageBucketKeysPost extends StorageBucketKeyPut {
  name: string;
}

export interface StorageBucketKeyPut {
  description: string;
  role: string;
  'access-key': string;
  'secret-key': string;
}

export interface StorageBucketKey extends StorageBucketKeyPut {
  name: string;
}

export interface StorageBucketBackup {
  name: string;
  created_at: string;
  expires_at: string;
}

export interface StorageBucketBackupsPost {
  name: string;
  expires_at: string;
  compression_algorithm: string;
}

export interface StorageBucketBackupPost {
  name: string;
}
