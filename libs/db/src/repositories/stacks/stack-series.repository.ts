/** The series of backups of a stack's services, which outlast their instances. See docs/decisions/0062-series-and-sets.md. */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import type { Tx, View } from '../../store/store.types.js';
import {
  type BackupJobKey,
  type BackupJobRecord,
  ensureBackupJob,
  listJobsOfInstance,
  updateBackupJob,
} from '../backups/backup-jobs.repository.js';
import { finalKeepOf } from '../backups/backup-records.repository.js';
import { findSeries, takeSeries } from '../backups/backup-series.repository.js';
import { borrowsRetention, leadingServiceId, mayBeService, type Service, stackIdOfService } from './stack-policy.repository.js';

/** Which of its backups the stack prunes when its service is gone: all, those that are `by_stack`, or none. */
export type Retention = 'stack' | 'borrowed' | 'own';

export interface FormerSeries {
  readonly series: string;
  readonly retention: Retention;
}

const IS_FREE = 'NOT EXISTS (SELECT 1 FROM backup_series WHERE name = stack_series.series)';

/** @returns Undefined for an instance that is no service. */
const stackIdOf = (view: View, { id, config }: Pick<Service, 'id' | 'config'>): number | undefined =>
  mayBeService(config[APPLY_KEYS.set]) ? stackIdOfService(view, id) : undefined;

/** As in the file of the stack. The mark ends with the link of the instance. */
const serviceNameIn = (config: ConfigMap): string =>
  config[SERVICE_KEY] ?? /([^/?]*)(\?.*)?$/.exec(config[APPLY_KEYS.set] ?? '')?.[1] ?? '';

const seedOfStack = (view: View, stackId: number): number | undefined =>
  view.get<{ seed: number }>('SELECT seed FROM stack_series WHERE set_id = ? ORDER BY id LIMIT 1', stackId)?.seed;

/** The ID that spreads `@daily` and the other aliases for a whole stack. It stays when the instance of that ID is gone. */
export function scheduleSeedOf(view: View, service: Pick<Service, 'id' | 'config'>): number | undefined {
  const stackId = stackIdOf(view, service);
  return stackId === undefined ? undefined : seedOfStack(view, stackId);
}

type Expanded = Service & { readonly expandedConfig: ConfigMap };

const keepsAsMuch = (policy: string, other: string): boolean => widerPolicy(policy, other) === policy;

function retentionOf(view: View, service: Expanded): Retention {
  const ofStack = service.stackConfig['backups.keep'] ?? '';
  if (ofStack === '' || !keepsAsMuch(ofStack, service.expandedConfig['backups.keep'] ?? '')) return 'own';
  return borrowsRetention(view, service) ? 'borrowed' : 'stack';
}

/** Call it after a backup of an instance, and before its deletion. It does nothing for one that is no service, or has no series. */
export function keepSeriesInStack(tx: Tx, service: Expanded): void {
  const stackId = stackIdOf(tx, service);
  const series = stackId === undefined ? undefined : findSeries(tx, { kind: 'instance', id: service.id })?.name;
  if (stackId === undefined || series === undefined) return;
  const seed = seedOfStack(tx, stackId) ?? leadingServiceId(tx, stackId) ?? service.id;
  tx.run('DELETE FROM stack_series WHERE series = ?', series);
  tx.run(
    'INSERT INTO stack_series (id, set_id, service, series, seed, retention, jobs) VALUES (?, ?, ?, ?, ?, ?, ?)',
    tx.nextId('stack_series'),
    stackId,
    serviceNameIn(service.config),
    series,
    seed,
    retentionOf(tx, service),
    JSON.stringify(listJobsOfInstance(tx, service.id)),
  );
}

/** For an instance that leaves its project. A later service must not reach the backups that it makes there. */
export function takeSeriesOutOfStack(tx: Tx, instanceId: number): void {
  tx.run('DELETE FROM stack_series WHERE series IN (SELECT name FROM backup_series WHERE instance_id = ?)', instanceId);
}

const jobsIn = ({ jobs }: { readonly jobs: string }): BackupJobRecord[] => JSON.parse(jobs) as BackupJobRecord[];

/**
 * Gives a new service the series and the jobs of the last one of its name, unless that one has kept more by a key of its own.
 * @param readKeep The `backups.keep` of the new one.
 */
export function continueStackSeries(tx: Tx, service: Pick<Service, 'id' | 'config'>, readKeep: () => string): void {
  const stackId = stackIdOf(tx, service);
  if (stackId === undefined) return;
  const sql = `SELECT series, retention, jobs FROM stack_series WHERE set_id = ? AND service = ? AND ${IS_FREE} ORDER BY id DESC LIMIT 1`;
  const former = tx.get<FormerSeries & { jobs: string }>(sql, stackId, serviceNameIn(service.config));
  if (former === undefined || (former.retention === 'own' && !keepsAsMuch(readKeep(), finalKeepOf(tx, former.series) ?? ''))) return;
  takeSeries(tx, { kind: 'instance', id: service.id }, former.series);
  for (const job of jobsIn(former)) {
    // The next backup cannot build on that of a different root disk.
    const continued = { ...job, objectId: service.id, runnerId: null, backup: '' };
    if (ensureBackupJob(tx, continued, job.coveredUntil) !== undefined) updateBackupJob(tx, continued);
  }
}

/** For a job that a service does not have yet: until when the other services of its stack, also former ones, have done that work. */
export function coveredByStack(
  view: View,
  service: Pick<Service, 'id' | 'config'>,
  { repositoryId, kind }: BackupJobKey,
): string | undefined {
  const stackId = stackIdOf(view, service);
  if (stackId === undefined) return undefined;
  const jobs = view.all<{ jobs: string }>('SELECT jobs FROM stack_series WHERE set_id = ? ORDER BY id', stackId).flatMap(jobsIn);
  const times = jobs.filter((job) => job.repositoryId === repositoryId && job.kind === kind).map(({ coveredUntil }) => coveredUntil);
  return times.sort((a, b) => Date.parse(a) - Date.parse(b)).at(-1);
}

export const seriesOfStack = (view: View, stackId: number): string[] =>
  view.all<{ series: string }>('SELECT series FROM stack_series WHERE set_id = ? ORDER BY id', stackId).map(({ series }) => series);

/** Those of all stacks that no instance has. */
export const listFormerSeries = (view: View): FormerSeries[] =>
  view.all(`SELECT series, retention FROM stack_series WHERE ${IS_FREE} ORDER BY id`);
