/**
 * `/1.0/x-backup-recovery`: new servers take the place of lost ones. For administrators only. Incus does not have these routes.
 *
 * 1. `POST` stages a backup of the type `server` on an empty server. The next start of the daemon applies it.
 * 2. `POST …/plan` says what is left to restore. The client does that through the usual routes, and reports it with `PUT …/items/{id}`.
 * 3. `DELETE` ends the recovery, and scheduled backups resume.
 */

import type { ConfigMap, DevicesMap } from '../values/config-map.js';

/** An operation, with {@link RecoveryNotices} at the end. */
export interface BackupRecoveryPost {
  repository: string;
  /** The ID of a backup of the type `server`. */
  backup: string;
  /** The cluster member that this server becomes. Empty: the one with its host name. */
  member: string;
  /** RFC 3339. Instances and volumes get their latest backup up to this time. Null: their latest. */
  until?: string | null;
  /** The client restarts the daemon and restores the data itself, so the notices leave these steps out. */
  continues?: boolean;
}

export interface RecoveryNotices {
  /** Lines for the operator. */
  notices: string[];
}

/** Also gives each member that has joined since the last request its former roles, groups and network forwards. */
export interface RecoveryPlanPost {
  /** For each member that does not come back, the member that gets its instances and volumes. It is remembered. */
  moves: ConfigMap;
  /** Repositories that are lost, too. Any other one that cannot be read fails the request. */
  skipped_repositories: string[];
}

export interface RecoveryPlan extends RecoveryNotices {
  members: RecoveryMember[];
  /** Volumes and buckets first, then instances in the order of their start. */
  steps: RecoveryStep[];
  /** The instances and volumes that have no backup. Version 0.2.0 only has them in `notices`. */
  lost?: string[];
}

/** The settings that a member had in its own database. */
export interface RecoveryMember {
  id: number;
  /** Empty for a standalone server. */
  name: string;
  /** Why nothing can be done yet. */
  error: string;
  config: ConfigMap;
  /** Those that `config` names. They are created empty. */
  volumes: { pool: string; name: string; config: ConfigMap }[];
}

export interface RecoveryStep {
  /** 0: it is newer than the backup of the server, and its state is not reported. */
  id: number;
  type: 'instance' | 'custom' | 'bucket';
  project: string;
  /** Empty: as in the backup. */
  pool: string;
  name: string;
  /** The member that gets it. Empty for a standalone server. */
  target: string;
  /** Why nothing can be done yet. */
  error: string;
  /** Null: it is restored. */
  backup: { repository: string; id: string; created_at: string } | null;
  /** To be set after the restore, because the backup of the server is the newer one. Without volatile keys. */
  settings: RecoveredSettings | null;
  starts: boolean;
  /** Seconds to wait after its start. */
  start_delay: number;
}

export interface RecoveredSettings {
  description: string;
  config: ConfigMap;
  /** Of instances only. */
  devices?: DevicesMap;
  profiles?: string[];
}

export interface RecoveryItemPut {
  /** `restored`: it has its data and settings, and groups get their roles on it back. `done`: it was started too, if it ran. */
  state: string;
}
