import type { StorageBucket, StorageBucketBackup, StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { BackupRecord } from '@incus/db/repositories/storage/exports.repository.js';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { may } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';

export const renderBucket = ({ config, description, name, location, project }: BucketRecord, url: string): StorageBucket => ({
  config,
  description,
  name,
  s3_url: url,
  location,
  project,
});

export const renderBucketBackup = ({ name, createdAt, expiresAt }: BackupRecord): StorageBucketBackup => ({
  name,
  created_at: createdAt,
  expires_at: expiresAt ?? ZERO_TIME,
});

/** A secret key gives access to the objects, so only callers who may change the bucket see it. */
export const visibleKey = (caller: Caller, { pool, project, name }: BucketName, key: StorageBucketKey): StorageBucketKey =>
  may(caller, 'can_edit', { type: 'storage_bucket', project, name: `${pool}/${name}` }) ? key : { ...key, 'secret-key': '' };
