/** `/1.0/x-backup-repositories`: restic repositories and the backups in them. Incus does not have these routes. */

import type { ConfigMap, DevicesMap } from '../values/config-map.js';

/** `PUT` and `PATCH /1.0/x-backup-repositories/{name}`. */
export interface BackupRepositoryPut {
  description: string;
  config: ConfigMap;
  /**
   * Write-only: `password`, `ssh.key`, and variables of restic's back ends such as `AWS_SECRET_ACCESS_KEY`. Secrets that are left out
   * stay as they are, also in a `PUT`. An empty value removes one.
   */
  secrets: ConfigMap;
}

/** `POST /1.0/x-backup-repositories`. Opens the repository at `url`, or creates one there. */
export interface BackupRepositoriesPost extends BackupRepositoryPut {
  name: string;
  /** As restic takes it: an absolute path, or `s3:…`, `sftp:…`, `rest:…` and the other back ends. */
  url: string;
  /** Fails if there is no repository at `url`, instead of creating one. */
  must_exist?: boolean;
}

/** Only administrators see more than `name` and `description`; the other fields are empty for everybody else. */
export interface BackupRepository {
  name: string;
  description: string;
  url: string;
  config: ConfigMap;
  /** The names of the secrets that are set. */
  secret_names: string[];
  /** What the last verification found wrong. Empty: nothing. */
  damage: string;
  used_by: string[];
}

/** `server` is the control plane: the database, the certificates and the settings of the members. */
export type BackupSubjectType = 'container' | 'virtual-machine' | 'custom' | 'bucket' | 'server';

/**
 * `GET /1.0/x-backup-repositories/{name}/backups` lists these, oldest first, with or without `recursion`. It takes `project` or
 * `all-projects=true`, and narrows by `name`, `pool` and `type` (`instance`, `custom`, `bucket` or `server`).
 */
export interface RepositoryBackup {
  /** The ID of restic's snapshot. Routes accept its first 8 or more digits. An operation may tell only those. */
  id: string;
  type: BackupSubjectType;
  /** Empty for the type `server`, as are `name` and `pool`. */
  project: string;
  name: string;
  pool: string;
  /** The same for all backups of one instance or volume, whatever its name, and different for a later one of that name. The host in restic. */
  series: string;
  /** The member that made it. */
  location: string;
  /** The moment that it shows. */
  created_at: string;
  /** Of the files or the disk. */
  size: number;
  /** Of files: the bytes that it added to the repository. Of disks: the bytes of its new blocks, before compression. */
  added: number;
  /** Where its instance or volume is now. Null: it is gone. This field and those below need the extension `x_backup_sets`. */
  owner?: { project: string; name: string; pool: string } | null;
  /** The `volatile.writer` of the server that made it. */
  writer?: string;
  /** A different server has made it since this one began to use the repository. */
  foreign?: boolean;
  /** No prune removes it, and it cannot be deleted. */
  protected?: boolean;
  /** The same for the backups of an instance and its volumes that show one instant. Empty for a backup by itself. */
  set?: string;
  /** Of an instance: the volumes in its set. */
  volumes?: BackupVolume[];
  /** Of an instance: the attached volumes that are not in its set, as `POOL/NAME`, and such host paths. */
  left_out?: string[];
  /** Of the type `custom`: it holds this path of the host. This field and the next need the extension `x_stack_backups`. */
  path?: string;
  /** Of a service whose set holds its whole stack. */
  stack?: BackupStack;
}

export interface BackupStack {
  name: string;
  /** The series of the service that the set was made for. */
  series: string;
  /** In the order in which they start. */
  services: BackupService[];
  /** It was made by the schedule of the stack, or while no service had a repository of its own. The stack's `backups.keep` counts for it. */
  by_stack?: boolean | undefined;
}

export interface BackupService {
  /** Of its instance. */
  name: string;
  /** The ID of its backup. Empty: the set lacks it. */
  backup: string;
}

export interface BackupVolume {
  /** The disk that it was attached by. */
  device: string;
  pool: string;
  name: string;
  series: string;
  dependent: boolean;
  /** The ID of its backup. Empty: that is gone or damaged, and the set is incomplete. */
  backup: string;
  /** It is this path of the host, and no volume. */
  path?: string;
  /** That path is a single file. */
  file?: boolean;
}

/** `PATCH /1.0/x-backup-repositories/{name}/backups/{id}`. An operation. */
export interface RepositoryBackupPatch {
  protected: boolean;
}

/** `POST /1.0/x-backup-repositories/{name}/backups`. An operation, with {@link BackupProgress}, and at the end `backup`: the new backup. */
export interface RepositoryBackupsPost {
  /** Stores what the schedule would: only the services on the instance's member, and no volume with `backups.schedule=@never`. */
  as_scheduled?: boolean;
  /** `instance` (also when empty), `custom`, `server`, or `bucket` with the extension `x_backup_buckets`. */
  type: string;
  name: string;
  /** Of a custom volume or a bucket. */
  pool: string;
  /** Reads everything, not only what has changed. */
  full: boolean;
  /** For a service of a stack: also stores the images of all services. Extension `x_stack_backups`. */
  images?: boolean;
}

/**
 * `POST /1.0/x-backup-repositories/{name}/backups/{id}/restore`. An operation, with {@link BackupProgress}. It creates the instance or
 * volume in the `project` of the request, on the member `target`.
 *
 * Beside it: `DELETE …/backups/{id}` is an operation, and `GET …/backups/{id}/files?path=/etc/hosts` sends a file, or a directory as a tar
 * archive (`X-Incus-Type: directory`).
 */
export interface RepositoryBackupRestorePost {
  /** In a recovery: a host path that has data keeps it. Otherwise the restore fails. */
  keep_paths?: boolean;
  /** Empty: as in the backup. */
  name: string;
  pool: string;
  /** Keys and device options that replace those of the instance in the backup. An empty value removes one. */
  config?: ConfigMap;
  devices?: DevicesMap;
  /** Replaces the profiles of the instance in the backup. */
  profiles?: string[] | null;
  /** Gives the data back to its `owner`, a stopped instance or an unused volume, instead of creating one. */
  in_place?: boolean;
  /** With `in_place`: stops a running instance first, and starts it again. It needs the extension `x_backup_restore_restart`. */
  restart?: boolean;
  /** With `in_place`: also restores the other services of its stack. This field and those below need the extension `x_stack_backups`. */
  stack?: boolean;
  /** With `stack`: the client also restores the sets that other members have made in the same run. Otherwise such a stack is refused. */
  by_member?: boolean;
  /** With `in_place`: changes nothing. The operation ends with the lines of the `plan`. */
  dry_run?: boolean;
  /** With `in_place`: does not keep the present data. Otherwise the operation ends with a sentence that says where it is `kept`. */
  discard?: boolean;
  /** With `in_place`: also rewinds the policy of an instance, such as its egress list. It needs the extension `x_policy_rewind`. */
  rewind_policy?: boolean;
}

/** `GET /1.0/x-backup-repositories/{name}/backups/{id}/directory?path=/etc`, with the extension `x_backup_directories`. */
export interface BackupDirectory {
  /** At most 10,000. */
  entries: BackupEntry[];
  /** The directory has more. */
  truncated: boolean;
}

/**
 * `POST /1.0/x-backup-repositories/{name}/backups/{id}/files`, with the extension `x_backup_file_restore`. An operation that puts one
 * regular file back into the container or volume that the backup was made of.
 */
export interface BackupFilePost {
  path: string;
  /** Otherwise the operation fails if the file exists. */
  replace: boolean;
}

export interface BackupEntry {
  name: string;
  type: 'file' | 'directory' | 'symlink' | 'special';
  /** Of a file. */
  size: number;
  modified_at: string;
}

/** `POST /1.0/x-backup-repositories/{name}/drills`. An operation that fails if the latest backup does not restore and boot. */
export interface BackupDrillsPost {
  /** An instance in the `project` of the request. */
  name: string;
}

/** `POST /1.0/x-backup-repositories/{name}/unlock` removes the stale locks, and answers with {@link RepositoryLocks}. */
export interface BackupRepositoryUnlockPost {
  /** Also those that were renewed in the last half hour. Refused while a job of the repository runs. */
  all: boolean;
}

export interface RepositoryLocks {
  removed: number;
  left: number;
}

/** In the metadata of the operations. */
export interface BackupProgress {
  /** For people, as in Incus' other `…_progress` fields. */
  backup_progress: string;
}

/**
 * `POST /1.0/x-backup-repositories/{name}/verify`. An operation whose metadata has `checks` at the end. It fails if one of them did.
 * `POST …/prune`, without a body, is the operation that applies `backups.keep` and frees the space. Its metadata has `expired`, the
 * number of backups that it has removed. `GET …/expired` lists those, and removes nothing.
 */
export interface BackupRepositoryVerifyPost {
  /** Also restores the latest backup of each instance of the request's project into a scratch instance, starts it and deletes it. */
  restore: boolean;
  /** Only this instance is restored. */
  name: string;
  /** Lets restic drop damaged data, so that the next backups store it again. Accepts that missing backups are gone. */
  repair: boolean;
}

export interface BackupCheck {
  /** `repository`: all data is read. `backup`: one that is missing or cannot be read. `source`: a disk against its backup. `restore`: a trial. */
  kind: 'repository' | 'backup' | 'source' | 'restore';
  /** For people, such as `default/web`. */
  subject: string;
  /** Empty: it passed. */
  error: string;
  /** What was repaired, or why nothing was compared. */
  note: string;
}

/**
 * `GET /1.0/x-backup-jobs`, with `project` or `all-projects=true`: what has a schedule or was backed up, and how that went. It reads only
 * the database. Times that have not come are empty.
 */
export interface BackupJob {
  repository: string;
  /** `prune` and `verify` are jobs of the repository. They and `server` are listed for administrators, with `all-projects`. A `drill` names its instance. */
  type: BackupSubjectType | 'prune' | 'verify' | 'drill';
  project: string;
  name: string;
  pool: string;
  location: string;
  schedule: string;
  /** `overdue`: a scheduled backup has not succeeded an hour after its time, or a day after it while it runs. */
  status: 'waiting' | 'running' | 'succeeded' | 'failed' | 'overdue';
  succeeded_at: string;
  failed_at: string;
  /** Of the last attempt. */
  error: string;
  next_at: string;
}
