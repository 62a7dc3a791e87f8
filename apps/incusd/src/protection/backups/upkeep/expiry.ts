import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { isComplete } from '../core/repository-contents.js';

/**
 * The backups that a prune removes. Pure.
 *
 * 1. A protected backup stays, and so does the latest complete set of an instance.
 * 2. The backup of a volume stays as long as that of its instance.
 * 3. It goes with that if the volume has no rules for this repository.
 *
 * @param backups Oldest first. @param unkept The IDs that no rule keeps. @param unruled The series of the volumes in 3.
 */
export function expiredAmong(
  backups: readonly RepositoryBackup[],
  unkept: ReadonlySet<string>,
  unruled: ReadonlySet<string>,
): RepositoryBackup[] {
  const sets = backups.filter(({ volumes = [] }) => volumes.length > 0);
  const lastComplete = new Map(backups.filter((one) => !one.foreign && isComplete(one)).map(({ series, id }) => [series, id]));
  const isExpired = (one: RepositoryBackup): boolean => unkept.has(one.id) && !one.protected && lastComplete.get(one.series) !== one.id;
  const partsOf = (some: readonly RepositoryBackup[]): Set<string> =>
    new Set(some.flatMap(({ volumes = [] }) => volumes.map(({ backup }) => backup)));
  const [needed, released] = [partsOf(sets.filter((one) => !isExpired(one))), partsOf(sets.filter(isExpired))];
  return backups.filter(
    (one) => !needed.has(one.id) && (isExpired(one) || (released.has(one.id) && unruled.has(one.series) && !one.protected)),
  );
}
