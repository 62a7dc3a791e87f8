/** Which `backups.keep` counts for which backups of a repository. */
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { listSeriesHolders } from '@incus/db/repositories/backups/backup-series.repository.js';
import { borrowsRetention } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { listFormerSeries, type Retention } from '@incus/db/repositories/stacks/stack-series.repository.js';
import type { View } from '@incus/db/store/store.js';
import { claimsOf } from '../core/series.js';
import { listSubjects } from '../core/subjects.js';
import { isGiven } from '@incus/db/repositories/backups/backup-repositories.repository.js';

/** Each part names series. */
export interface RetentionRules {
  readonly byPolicy: ReadonlyMap<string, readonly string[]>;
  /** Their backups go with the set that they were made for. */
  readonly unruled: ReadonlySet<string>;
  /** Their policy is that of a different service, and counts only for the backups that are `by_stack`. */
  readonly borrowed: ReadonlySet<string>;
  /** Those of services that are gone. */
  readonly former: ReadonlyMap<string, Retention>;
}

export function retentionIn(view: View, repository: string, backups: readonly RepositoryBackup[]): RetentionRules {
  const claims = [...claimsOf(listSeriesHolders(view), backups)];
  const seriesOf = new Map(claims.map(([{ kind, id }, { certain }]) => [`${kind}/${id}`, certain]));
  const byPolicy = new Map<string, string[]>();
  const unruled: string[] = [];
  const borrowed: string[] = [];
  for (const subject of listSubjects(view)) {
    const { 'backups.repository': wanted, 'backups.keep': policy = '' } = subject.config;
    const own = seriesOf.get(`${subject.kind}/${subject.id}`) ?? [];
    if (wanted !== repository) unruled.push(...own);
    if (wanted !== repository || !isGiven(view, subject.project, repository)) continue;
    byPolicy.set(policy, [...(byPolicy.get(policy) ?? []), ...own]);
    if (subject.kind !== 'instance' || !borrowsRetention(view, subject.instance)) continue;
    borrowed.push(...own);
    unruled.push(...own);
  }
  const former = new Map(listFormerSeries(view).map(({ series, retention }) => [series, retention]));
  return { byPolicy, unruled: new Set(unruled), borrowed: new Set(borrowed), former };
}

/**
 * The IDs of the backups that no rule keeps. That of a former service is among them when no present service keeps its set.
 * @param byRules The IDs that the policy of their own series does not keep.
 */
export function unkeptAmong(
  backups: readonly RepositoryBackup[],
  byRules: ReadonlySet<string>,
  { byPolicy, borrowed, former }: RetentionRules,
): Set<string> {
  const ruled = new Set([...byPolicy.values()].flat());
  const ofServices = backups.filter(({ stack, series }) => stack !== undefined && ruled.has(series));
  const judgedSets = new Set(ofServices.map(({ set }) => set));
  const keptSets = new Set(ofServices.filter(({ id }) => !byRules.has(id)).map(({ set }) => set));
  const isUnkept = ({ id, series, set, stack }: RepositoryBackup): boolean => {
    const retention = former.get(series);
    if (retention === 'own' || ((retention === 'borrowed' || borrowed.has(series)) && stack?.by_stack !== true)) return false;
    return retention === undefined ? byRules.has(id) : judgedSets.has(set) && !keptSets.has(set);
  };
  return new Set(backups.filter(isUnkept).map(({ id }) => id));
}
