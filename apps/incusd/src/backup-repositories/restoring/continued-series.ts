/** When a restored instance or volume continues the series of its backup, and with which retention. */
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { WRITER_KEY } from '../core/repository-config.js';
import type { RestoreWork } from './backup-reading.js';

const KEEP_KEY = 'backups.keep';

/**
 * It does if it takes the place of the original: on the server that made the backup, and under the last name that the series has.
 * @returns The latest backup of the series. Undefined: it begins a series of its own, and never expires these backups.
 */
export function continuedBy(
  view: View,
  { repository, contents, backup }: FoundBackup,
  { project, name }: Pick<RepositoryBackup, 'project' | 'name'>,
): RepositoryBackup | undefined {
  const latest = contents.usable.findLast(({ series }) => series === backup.series);
  if (latest === undefined || backup.owner) return undefined;
  const isOwn = latest.writer === (repository.config[WRITER_KEY] ?? '');
  return isRecovering(view) || (isOwn && latest.project === project && latest.name === name) ? latest : undefined;
}

/**
 * The key that keeps the next prune from applying an earlier, shorter `backups.keep` to the backups that were made since.
 * @param configOf Reads the configuration in a backup, with its profiles.
 */
export async function keptPolicy(
  restored: { readonly backup: RepositoryBackup; readonly config: ConfigMap },
  latest: RepositoryBackup | undefined,
  configOf: (backup: RepositoryBackup) => Promise<ConfigMap>,
  { warn, signal }: RestoreWork,
): Promise<ConfigMap> {
  const policy = restored.config[KEEP_KEY] ?? '';
  if (policy === '' || latest === undefined || latest.id === restored.backup.id) return {};
  // An earlier backup is often restored because the latest one is damaged.
  const [read] = await Promise.allSettled([configOf(latest)]);
  signal.throwIfAborted();
  const wider = widerPolicy(policy, read.status === 'fulfilled' ? (read.value[KEEP_KEY] ?? '') : '');
  if (wider === policy) return {};
  warn(`${KEEP_KEY} is ${wider} instead of ${policy}, so that no prune removes what the later backups were to keep`);
  return { [KEEP_KEY]: wider };
}
