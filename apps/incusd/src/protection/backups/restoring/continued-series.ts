/** When a restored instance or volume continues the series of its backup, and with which retention. */
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import { finalKeepOf } from '@incus/db/repositories/backups/backup-records.repository.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { WRITER_KEY } from '../core/repository-config.js';
import type { RestoreWork } from './backup-reading.js';

const KEEP_KEY = 'backups.keep';

export interface ContinuedSeries {
  readonly latest: RepositoryBackup;
  /** The `backups.keep` with which the original was deleted, if this server knows it. */
  readonly finalKeep: string | undefined;
}

/**
 * It does if it takes the place of the original: on the server that made the backup, and under the last name that the series has.
 * @returns Undefined: it begins a series of its own, and never expires these backups.
 */
export function continuedBy(
  view: View,
  { repository, contents, backup }: FoundBackup,
  { project, name }: Pick<RepositoryBackup, 'project' | 'name'>,
): ContinuedSeries | undefined {
  const latest = contents.usable.findLast(({ series }) => series === backup.series);
  if (latest === undefined || backup.owner || backup.path) return undefined;
  const isOwn = latest.writer === (repository.config[WRITER_KEY] ?? '');
  const continues = isRecovering(view) || (isOwn && latest.project === project && latest.name === name);
  return continues ? { latest, finalKeep: finalKeepOf(view, backup.series) } : undefined;
}

/**
 * The key that keeps the next prune from applying an earlier, shorter `backups.keep` than the original had in the end.
 * @param configOf Reads the configuration in a backup, with its profiles.
 */
export async function keptPolicy(
  restored: { readonly backup: RepositoryBackup; readonly config: ConfigMap },
  continued: ContinuedSeries | undefined,
  configOf: (backup: RepositoryBackup) => Promise<ConfigMap>,
  { warn, signal }: RestoreWork,
): Promise<ConfigMap> {
  const policy = restored.config[KEEP_KEY] ?? '';
  if (continued === undefined) return {};
  const { latest, finalKeep } = continued;
  // Without a key of its own, a dependent volume gets that of its instance. Everything else keeps all backups.
  if (policy === '' && !isTrue(restored.config['dependent'])) return {};
  // An earlier backup is often restored because the latest one is damaged.
  const [read] = await Promise.allSettled([latest.id === restored.backup.id ? Promise.resolve(restored.config) : configOf(latest)]);
  signal.throwIfAborted();
  const latestKeep = read.status === 'fulfilled' ? (read.value[KEEP_KEY] ?? '') : '';
  const policies = [policy, latestKeep, finalKeep ?? policy];
  const [first = '', ...later] = policy === '' ? policies.filter(Boolean) : policies;
  const wider = later.reduce(widerPolicy, first);
  if (wider === policy) return {};
  warn(
    `${KEEP_KEY} is ${wider} instead of ${policy || 'that of the instance'}, so that no prune removes backups that a later value was to keep`,
  );
  return { [KEEP_KEY]: wider };
}
