import { configMap, flag, list, optionalTimestamp, struct, text } from '../values/go-json.schema.js';
import type { BackupRecoveryPost, RecoveryItemPut, RecoveryPlanPost } from './backup-recovery.js';

export const BackupRecoveryPostSchema = struct<BackupRecoveryPost>({
  repository: text,
  backup: text,
  member: text,
  until: optionalTimestamp,
  continues: flag,
});
export const RecoveryPlanPostSchema = struct<RecoveryPlanPost>({ moves: configMap, skipped_repositories: list(text) });
export const RecoveryItemPutSchema = struct<RecoveryItemPut>({ state: text });
