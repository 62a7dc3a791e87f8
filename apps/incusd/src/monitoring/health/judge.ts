import type { HealthFinding, HealthNote, HealthReport } from '@incus/api/cluster/health.js';
import { backups } from './checks/backups.js';
import { ends } from './checks/ends.js';
import { type Check, isOutdated, type Notes, rendered, renderedNote } from './checks/check.js';
import { expiry } from './checks/credentials.js';
import { helpers, restarts } from './checks/helpers.js';
import { etcdQuota, hardware, unrepaired } from './checks/host.js';
import { clocks, members, quorum, replicas, versions } from './checks/members.js';
import { meshes } from './checks/meshes.js';
import { healthChecks, instances, snapshots, unapplied, unread } from './checks/objects.js';
import { notifications } from './checks/notifications.js';
import { placement } from './checks/placement.js';
import { failovers, restores } from './checks/protection.js';
import { replication } from './checks/replication.js';
import { disks, pools } from './checks/storage.js';
import { hasFailed } from './facts/backup-facts.js';
import type { ClusterFacts } from './facts/cluster-facts.js';
import { differences, lastingWarnings, minorWarnings, warnings } from './checks/warnings.js';
import { links } from './checks/links.js';
import { addresses, targets } from './checks/listeners.js';
import { size } from './checks/size.js';
import { failedRoutes, routeNotes, routes } from './checks/routes.js';
import { doctorErrors, doctorWarnings } from './checks/doctor.js';
import { failoverNotes, incompleteBackups, restoreNotes } from './checks/protection-gaps.js';
import { interruptedStacks, partlyStoppedStacks } from './checks/stacks.js';

/** By the names that findings carry, in the order in which they are shown. A new check needs a row in `docs/reference/details/health.md`. */
const CHECKS: Readonly<Record<string, Check>> = {
  quorum,
  link: links,
  member: members,
  version: versions,
  replica: replicas,
  clock: clocks,
  disk: disks,
  hardware,
  etcd: etcdQuota,
  pool: pools,
  expiry,
  apply: unapplied,
  host: unrepaired,
  helper: helpers,
  mesh: meshes,
  address: addresses,
  target: targets,
  route: routes,
  replication,
  failover: failovers,
  placement,
  size,
  unread,
  instance: instances,
  crash: ends,
  healthcheck: healthChecks,
  restart: restarts,
  snapshot: snapshots,
  backup: backups,
  restore: restores,
  notification: notifications,
  warning: warnings,
};

/** Problems that other commands show (decision 148). */
const INCLUDED: Readonly<Record<string, Check>> = {
  doctor: doctorErrors,
  route: failedRoutes,
  stack: interruptedStacks,
  restore: incompleteBackups,
  warning: differences,
};

/** Gaps that other commands show, and that may be the operator's choice. */
const NOTES: Readonly<Record<string, Notes>> = {
  failover: failoverNotes,
  restore: restoreNotes,
  route: routeNotes,
  stack: partlyStoppedStacks,
  doctor: doctorWarnings,
  warning: minorWarnings,
};

/** These would mislead on a member that has missed a failover. */
const NEED_CURRENT_DATA: ReadonlySet<string> = new Set(['address', 'target', 'replication', 'failover', 'stack']);

/** A dead pool can stop thousands of instances. */
export const FINDINGS_PER_CHECK = 100;

/** Computes the report from the facts alone. */
export function judge(facts: ClusterFacts): HealthReport {
  const isStale = facts.members.some((member) => member.name === facts.self && isOutdated(member));
  const usable = <Judge>(table: Readonly<Record<string, Judge>>): [string, Judge][] =>
    Object.entries(table).filter(([name]) => !isStale || !NEED_CURRENT_DATA.has(name));
  const checks = [...usable(CHECKS), ...usable(INCLUDED)];
  const present = withoutRepeatedWarnings(checks.flatMap(([name, check]) => findingsOf(name, check, facts)));
  const all = [...present, ...findingsOf('warning', lastingWarnings, facts)].sort(
    (a, b) => Number(b.severity === 'critical') - Number(a.severity === 'critical'),
  );
  const findings = firstOfEachCheck(all);
  const jobs = facts.repositoryBackups.jobs.filter(({ type }) => type !== 'prune' && type !== 'verify');
  const schedules = facts.members.flatMap(({ answer }) => (answer.kind === 'facts' ? [answer.facts.snapshots] : []));
  return {
    status: all[0]?.severity ?? 'ok',
    checked_at: new Date(facts.nowMs).toISOString(),
    checked_by: facts.self,
    fault_tolerance: facts.faultTolerance,
    members: facts.members.map(({ name, version, answer }) => ({ name, version, checked: answer.kind === 'facts' })),
    snapshots: {
      scheduled: schedules.reduce((sum, { scheduled }) => sum + scheduled, 0),
      overdue: schedules.reduce((sum, { overdue }) => sum + overdue.length, 0),
    },
    backups: {
      scheduled: jobs.length,
      failed: jobs.filter(hasFailed).length,
      overdue: jobs.filter(({ isOverdue }) => isOverdue).length,
      stored: facts.backups.count,
      newest_stored_at: facts.backups.newestAt ?? null,
    },
    findings,
    omitted_findings: all.length - findings.length,
    notes: firstOfEachCheck(usable(NOTES).flatMap(([name, notes]) => notes(facts).map((note) => renderedNote(name, note)))),
  };
}

function firstOfEachCheck<Entry extends HealthNote>(all: readonly Entry[]): Entry[] {
  const counts = new Map<string, number>();
  return all.filter(({ check }) => {
    const before = counts.get(check) ?? 0;
    counts.set(check, before + 1);
    return before < FINDINGS_PER_CHECK;
  });
}

const findingsOf = (name: string, check: Check, facts: ClusterFacts): HealthFinding[] =>
  check(facts).map((finding) => rendered(name, finding));

/** The checks that find what a stored warning also says. */
const COVERING: ReadonlySet<string> = new Set(['pool', 'apply', 'instance']);

function withoutRepeatedWarnings(findings: readonly HealthFinding[]): HealthFinding[] {
  const keyOf = ({ member, entity_url }: HealthFinding): string => `${member} ${entity_url}`;
  const covered = new Set(findings.filter(({ check, entity_url }) => COVERING.has(check) && entity_url !== '').map(keyOf));
  return findings.filter((finding) => finding.check !== 'warning' || !covered.has(keyOf(finding)));
}
