/** `/1.0/storage-pools/{pool}/volumes`. Fields are in the order of the contract. */

import type { BackupTarget } from '../values/backup-target.js';
import type { ConfigMap } from '../values/config-map.js';

export interface StorageVolumesPost extends StorageVolumePut {
  name: string;
  type: string;
  source: StorageVolumeSource;
  content_type: string;
}

export interface StorageVolumePost {
  name: string;
  pool?: string;
  migration: boolean;
  target: StorageVolumePostTarget | null;
  volume_only: boolean;
  project?: string;
  source: StorageVolumeSource;
}

export interface StorageVolumePostTarget {
  certificate: string;
  operation?: string;
  secrets?: Record<string, string>;
}

export interface StorageVolume extends StorageVolumePut {
  name: string;
  type: string;
  used_by: string[];
  location: string;
  content_type: string;
  project: string;
  created_at: string;
}

export interface StorageVolumePut {
  config: ConfigMap;
  description: string;
  restore?: string;
}

export interface StorageVolumeSource {
  name: string;
  type: string;
  pool: string;
  certificate: string;
  mode?: string;
  operation?: string;
  secrets?: Record<string, string>;
  volume_only: boolean;
  refresh: boolean;
  refresh_exclude_older: boolean;
  project?: string;
  location: string;
}

export interface StorageVolumeBackup {
  name: string;
  created_at: string;
  expires_at: string;
  volume_only: boolean;
  optimized_storage: boolean;
}

export interface StorageVolumeBackupsPost {
  name: string;
  expires_at: string;
  volume_only: boolean;
  optimized_storage: boolean;
  compression_algorithm: string;
  /** The backup is uploaded there, and not kept. */
  target?: BackupTarget | null;
}

export interface StorageVolumeBackupPost {
  name: string;
}

export interface StorageVolumeSnapshotsPost {
  name: string;
  expires_at: string | null;
}

export interface StorageVolumeSnapshotPost {
  name: string;
  migration: boolean;
  target: StorageVolumePostTarget | null;
}

export interface StorageVolumeSnapshot extends StorageVolumeSnapshotPut {
  name: string;
  config: ConfigMap;
  content_type: string;
  created_at: string;
}

export interface StorageVolumeSnapshotPut {
  description: string;
  expires_at: string | null;
}

export interface StorageVolumeState {
  usage: StorageVolumeStateUsage | null;
}

export interface StorageVolumeStateUsage {
  used?: number;
  total: number;
}

/** A volume with everything about it. Extension `storage_volume_full`. */
export interface StorageVolumeFull extends StorageVolume {
  backups: StorageVolumeBackup[];
  snapshots: StorageVolumeSnapshot[];
  state: StorageVolumeState | null;
}
