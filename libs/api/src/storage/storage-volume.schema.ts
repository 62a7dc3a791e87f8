import {
  type Shape,
  configMap,
  flag,
  optionalTimestamp,
  patch,
  struct,
  structOrNull,
  text,
  textMap,
  timestamp,
} from '../values/go-json.schema.js';
import { backupTarget } from '../values/backup-target.schema.js';
import type {
  StorageVolumeBackupPost,
  StorageVolumeBackupsPost,
  StorageVolumePost,
  StorageVolumePostTarget,
  StorageVolumePut,
  StorageVolumeSnapshotPost,
  StorageVolumeSnapshotPut,
  StorageVolumeSnapshotsPost,
  StorageVolumeSource,
  StorageVolumesPost,
} from './storage-volume.js';

const storageVolumePutFields = {
  config: configMap,
  description: text,
  restore: text,
} satisfies Shape<StorageVolumePut>;

const storageVolumeSourceFields = {
  name: text,
  type: text,
  pool: text,
  certificate: text,
  mode: text,
  operation: text,
  secrets: textMap,
  volume_only: flag,
  refresh: flag,
  refresh_exclude_older: flag,
  project: text,
  location: text,
} satisfies Shape<StorageVolumeSource>;

const storageVolumesPostFields = {
  ...storageVolumePutFields,
  name: text,
  type: text,
  source: struct(storageVolumeSourceFields),
  content_type: text,
} satisfies Shape<StorageVolumesPost>;

const storageVolumePostTargetFields = {
  certificate: text,
  operation: text,
  secrets: textMap,
} satisfies Shape<StorageVolumePostTarget>;

const storageVolumePostFields = {
  name: text,
  pool: text,
  migration: flag,
  target: structOrNull(storageVolumePostTargetFields),
  volume_only: flag,
  project: text,
  source: struct(storageVolumeSourceFields),
} satisfies Shape<StorageVolumePost>;

const storageVolumeSnapshotsPostFields = {
  name: text,
  expires_at: optionalTimestamp,
} satisfies Shape<StorageVolumeSnapshotsPost>;

const storageVolumeSnapshotPostFields = {
  name: text,
  migration: flag,
  target: structOrNull(storageVolumePostTargetFields),
} satisfies Shape<StorageVolumeSnapshotPost>;

const storageVolumeSnapshotPutFields = {
  description: text,
  expires_at: optionalTimestamp,
} satisfies Shape<StorageVolumeSnapshotPut>;

const storageVolumeBackupsPostFields = {
  name: text,
  expires_at: timestamp,
  volume_only: flag,
  optimized_storage: flag,
  compression_algorithm: text,
  target: backupTarget,
} satisfies Shape<StorageVolumeBackupsPost>;

const storageVolumeBackupPostFields = {
  name: text,
} satisfies Shape<StorageVolumeBackupPost>;

export const StorageVolumesPostSchema = struct<StorageVolumesPost>(storageVolumesPostFields);
export const StorageVolumePostSchema = struct<StorageVolumePost>(storageVolumePostFields);
export const StorageVolumePutSchema = struct<StorageVolumePut>(storageVolumePutFields);
export const StorageVolumePutPatchSchema = patch<StorageVolumePut>(storageVolumePutFields);
export const StorageVolumeSnapshotsPostSchema = struct<StorageVolumeSnapshotsPost>(storageVolumeSnapshotsPostFields);
export const StorageVolumeSnapshotPostSchema = struct<StorageVolumeSnapshotPost>(storageVolumeSnapshotPostFields);
export const StorageVolumeSnapshotPutSchema = struct<StorageVolumeSnapshotPut>(storageVolumeSnapshotPutFields);
export const StorageVolumeSnapshotPutPatchSchema = patch<StorageVolumeSnapshotPut>(storageVolumeSnapshotPutFields);
export const StorageVolumeBackupsPostSchema = struct<StorageVolumeBackupsPost>(storageVolumeBackupsPostFields);
export const StorageVolumeBackupPostSchema = struct<StorageVolumeBackupPost>(storageVolumeBackupPostFields);
