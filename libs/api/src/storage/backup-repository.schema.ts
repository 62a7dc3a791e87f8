import { type Shape, configMap, devicesMap, flag, nullableTexts, patch, struct, text } from '../values/go-json.schema.js';
import type {
  BackupDrillsPost,
  BackupRepositoryUnlockPost,
  RepositoryBackupPatch,
  BackupFilePost,
  BackupRepositoriesPost,
  BackupRepositoryPut,
  BackupRepositoryVerifyPost,
  RepositoryBackupRestorePost,
  RepositoryBackupsPost,
} from './backup-repository.js';

const putFields = { description: text, config: configMap, secrets: configMap } satisfies Shape<BackupRepositoryPut>;

export const BackupRepositoriesPostSchema = struct<BackupRepositoriesPost>({ ...putFields, name: text, url: text, must_exist: flag });
export const BackupRepositoryPutSchema = struct<BackupRepositoryPut>(putFields);
export const BackupRepositoryPatchSchema = patch<BackupRepositoryPut>(putFields);
export const RepositoryBackupsPostSchema = struct<RepositoryBackupsPost>({
  type: text,
  name: text,
  pool: text,
  full: flag,
  images: flag,
  as_scheduled: flag,
});
export const RepositoryBackupRestorePostSchema = struct<RepositoryBackupRestorePost>({
  name: text,
  pool: text,
  config: configMap,
  devices: devicesMap,
  profiles: nullableTexts,
  in_place: flag,
  restart: flag,
  stack: flag,
  dry_run: flag,
  discard: flag,
  rewind_policy: flag,
  by_member: flag,
  keep_paths: flag,
});
export const BackupRepositoryVerifyPostSchema = struct<BackupRepositoryVerifyPost>({ restore: flag, name: text, repair: flag });
export const BackupRepositoryUnlockPostSchema = struct<BackupRepositoryUnlockPost>({ all: flag });
export const BackupDrillsPostSchema = struct<BackupDrillsPost>({ name: text });
export const RepositoryBackupPatchSchema = patch<RepositoryBackupPatch>({ protected: flag });
export const BackupFilePostSchema = struct<BackupFilePost>({ path: text, replace: flag });
