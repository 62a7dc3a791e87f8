/** The keys that instances, profiles and custom volumes have for backups in a repository. */
import { scheduleError } from './cron.js';
import { quote } from './go-text.js';
import { keepPolicyError } from './keep-policy.js';
import { type Check, inRange, isBool, oneOf, optional } from './value-checks.js';
import { byOwnRule, guarded, type KeyRules, safe } from './key-rules.js';
import { naming } from './key-references.js';

const ALIASES = ['@hourly', '@daily', '@midnight', '@weekly', '@monthly', '@annually', '@yearly', '@never'];

export const isBackupSchedule: Check = optional((value) => scheduleError(value, ALIASES));

export const isRepositoryName: Check = (value) =>
  /^[A-Za-z0-9][\w.-]{0,62}$/.test(value)
    ? undefined
    : `Invalid repository name ${quote(value)}: use 1 to 63 letters, digits, dots, hyphens and underscores, and begin with a letter or digit`;

export const BACKUP_RULES = {
  'backups.keep': safe(keepPolicyError),
  'backups.quiesce': safe(optional(isBool)),
  'backups.repository': guarded(byOwnRule('restricted.backups.repositories'), naming(optional(isRepositoryName), { kind: 'repository' })),
  'backups.schedule': safe(isBackupSchedule),
} as const satisfies KeyRules;

/** Those that buckets have: nothing is frozen for their backups. */
export const BUCKET_BACKUP_KEYS = ['backups.keep', 'backups.repository', 'backups.schedule'] as const;

export const BACKUP_TEXTS = {
  'backups.keep': ['Backups that stay in `backups.repository`, such as `7d,4w,12m`: the last of 7 days, 4 weeks and 12 months.', 'all'],
  'backups.quiesce': [
    "Flushes a VM's file systems for a backup, and freezes a container where the pool has no instant snapshots. Also for exports, and on a volume for its snapshots and copies.",
    '`true`',
  ],
  'backups.repository': ['The backup repository for `backups.schedule` and `backups.keep`.', 'none'],
  'backups.schedule': ['Schedule for backups to `backups.repository`: a cron expression, or `@hourly`, `@daily` and so on.', 'never'],
} as const;

/** Those that only instances and profiles have. */
export const INSTANCE_BACKUP_RULES = {
  'backups.drill.schedule': safe(isBackupSchedule),
  'backups.drill.timeout': safe(optional(inRange(1, 86_400))),
  'backups.images': safe(optional(isBool)),
  'backups.volumes': safe(optional(oneOf('dependent', 'attached', 'stack'))),
} as const satisfies KeyRules;

export const INSTANCE_BACKUP_TEXTS = {
  'backups.drill.schedule': [
    'Schedule for [recovery drills](../protection/backups.md#recovery-drills) from `backups.repository`.',
    'never',
  ],
  'backups.drill.timeout': ['Seconds in which the copy in a drill must pass its health check, or its agent must answer.', '`300`'],
  'backups.images': ['The backups of its stack also hold the [images of all services](../protection/stack-backups.md#images).', '`false`'],
  'backups.volumes': [
    'The custom volumes that a backup of the instance holds: all `attached` ones, those of its whole `stack`, or only the `dependent` ones.',
    '`attached`',
  ],
} as const;
