import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, isComplete } from '@incus/api/storage/backup-runs.js';
import { partsOfSet } from '../core/repository-contents.js';

/**
 * The backups that a prune removes. Pure.
 *
 * 1. A protected backup stays, and so does the latest complete set of an instance.
 * 2. The backup of a volume, a host path or a further service stays as long as that of its instance.
 * 3. It goes with that if it has no rules for this repository.
 * 4. The last backup that holds a volume or a path stays while the latest one lacks it, as after a share was unmounted.
 *
 * @param backups Oldest first. @param unkept The IDs that no rule keeps. @param unruled The series in 3.
 */
export function expiredAmong(
  backups: readonly RepositoryBackup[],
  unkept: ReadonlySet<string>,
  unruled: ReadonlySet<string>,
): RepositoryBackup[] {
  const runs = new BackupRuns(backups);
  const lastComplete = new Map(backups.filter((one) => !one.foreign && isComplete(runs.whole(one))).map(({ series, id }) => [series, id]));
  const lastHolders = lastHoldersOfLacks(backups.filter(({ foreign }) => !foreign));
  const isExpired = (one: RepositoryBackup): boolean =>
    unkept.has(one.id) && !one.protected && lastComplete.get(one.series) !== one.id && !lastHolders.has(one);
  return withParts(backups, backups.filter(isExpired), unruled);
}

function lastHoldersOfLacks(backups: readonly RepositoryBackup[]): Set<RepositoryBackup | undefined> {
  const holds = ({ volumes = [] }: RepositoryBackup, wanted: string): boolean =>
    volumes.some(({ pool, name, path, backup }) => backup !== '' && (path ?? `${pool}/${name}`) === wanted);
  const series = [...Map.groupBy(backups, (one) => one.series).values()];
  return new Set(series.flatMap((own) => (own.at(-1)?.left_out ?? []).map((name) => own.findLast((one) => holds(one, name)))));
}

/** Of `doomed` those that no other backup needs, and the parts of their sets that go with them. */
export function withParts(
  backups: readonly RepositoryBackup[],
  doomed: readonly RepositoryBackup[],
  unruled: ReadonlySet<string>,
): RepositoryBackup[] {
  const released = new Set(doomed.flatMap(partsOfSet));
  const goesAlong = ({ id, series, path, protected: isProtected }: RepositoryBackup): boolean =>
    released.has(id) && (unruled.has(series) || path !== undefined) && !isProtected;
  const removed = new Set([...doomed, ...backups.filter(goesAlong)]);
  // A protected service keeps its whole stack.
  const needed = new Set(
    backups.flatMap((one) => {
      const services = one.protected ? (one.stack?.services ?? []) : [];
      return removed.has(one) ? [] : [...partsOfSet(one), ...services.map(({ backup }) => backup)];
    }),
  );
  return backups.filter((one) => removed.has(one) && !needed.has(one.id));
}
