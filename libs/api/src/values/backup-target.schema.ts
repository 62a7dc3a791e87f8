import { structOrNull, text } from './go-json.schema.js';
import type { BackupTarget } from './backup-target.js';

export const backupTarget = structOrNull<BackupTarget>({
  protocol: text,
  url: text,
  bucket_name: text,
  path: text,
  access_key: text,
  secret_key: text,
});
