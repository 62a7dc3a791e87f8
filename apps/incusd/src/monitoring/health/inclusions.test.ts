/** Each problem that a different command shows is in health. The keys of the tables are those commands' types, so a new kind needs a row. */
import { describe, expect, test } from '@jest/globals';
import type { FailoverStatus, Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import type { CheckStatus } from '@incus/api/host/doctor.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { InstanceCopy, InstanceReplication } from '@incus/api/instances/replication.js';
import type { Stack } from '@incus/api/server/stack.js';
import { WARNING_TYPES, type WarningKind } from '@incus/api/server/warning-types.js';
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import { problemOf } from '../../../../../test/fixtures/command-problem.js';
import { cluster, job, member, onB, warning } from '../../../../../test/fixtures/health-facts.js';
import type { FailoverGap } from '../../protection/healing/failover-plans.js';
import { FAILOVER_REMEDIES, type RestoreGap, restoreGapOf } from '../../protection/status/gap-remedies.js';
import type { ScheduledJob } from './facts/backup-facts.js';
import type { ClusterFacts } from './facts/cluster-facts.js';
import { judge } from './judge.js';

type Row = readonly [facts: ClusterFacts, reported: string];

const SHOP = { project: 'shop', name: 'x' };
const WELL: RestoreProtection = {
  repository: 'r',
  restorable_to: '2027-01-10T00:00:00Z',
  backup: 'b1',
  problem: '',
  left_out: [],
  same_disk: false,
  overdue: false,
  proven_at: null,
  drill_error: '',
};

function protectedAs(more: Partial<Protection>, jobs: readonly ScheduledJob[] = [], problem = ''): ClusterFacts {
  const failover = { status: 'automatic', member: 'a', loses_seconds: 0, reason: '', proven_at: null } as const;
  const object: Protection = { type: 'instance', ...SHOP, pool: 'p', location: 'b', failover, restores: [WELL], ...more };
  return cluster({
    protection: { objects: [object], repositories: [{ name: 'r', problem, serverBackupAt: undefined }] },
    repositoryBackups: { jobs, repositories: [{ name: 'r', damage: '' }] },
  });
}

/** With backups, so that no note says that there are none. */
const otherwiseWell = (facts: Partial<ClusterFacts>): ClusterFacts => ({ ...protectedAs({}), ...facts });
const onMember = (facts: Parameters<typeof onB>[0]): ClusterFacts => otherwiseWell({ members: onB(facts).members });
const restoring = (more: Partial<RestoreProtection>, jobs: readonly ScheduledJob[] = [], problem = ''): ClusterFacts =>
  protectedAs({ restores: [{ ...WELL, ...more }] }, jobs, problem);

function reported(facts: ClusterFacts): string {
  const { findings, notes = [] } = judge(facts);
  return [...findings.map(({ check }) => `finding ${check}`), ...notes.map(({ check }) => `note ${check}`)].join(', ');
}

const RESTORES: Readonly<Record<RestoreGap, Row>> = {
  'repository-unavailable': [restoring({ restorable_to: null, problem: 'why' }, [], 'why'), 'finding restore'],
  'not-restorable': [restoring({ restorable_to: null, problem: 'Its backups are gone' }), 'finding restore'],
  'backup-incomplete': [restoring({ problem: 'Its set is incomplete' }), 'finding restore'],
  'backup-overdue': [restoring({ overdue: true }, [job({ isOverdue: true })]), 'finding backup'],
  'drill-failed': [restoring({ drill_error: 'why' }, [job({ type: 'drill', error: 'why' })]), 'finding backup'],
  'host-path-left-out': [restoring({ left_out: ['/srv'] }), 'note restore'],
  'volume-left-out': [restoring({ left_out: ['p/data'] }), 'note restore'],
  'same-disk': [restoring({ same_disk: true }), 'note restore'],
};

const JOBS: Readonly<Record<BackupJob['status'], Row>> = {
  waiting: [protectedAs({}, [job({ succeededMs: undefined })]), ''],
  running: [protectedAs({}, [job({})]), ''],
  succeeded: [protectedAs({}, [job({})]), ''],
  failed: [protectedAs({}, [job({ error: 'why' })]), 'finding backup'],
  overdue: [protectedAs({}, [job({ isOverdue: true })]), 'finding backup'],
};

function replicated(status: InstanceCopy['status']): ClusterFacts {
  const copies = [{ member: 'a', status, age_seconds: 600, error: '' }];
  return otherwiseWell({ replication: [{ ...SHOP, location: 'b', error: '', interval_seconds: 60, copies } as InstanceReplication] });
}

const REPLICAS: Readonly<Record<InstanceCopy['status'], Row>> = {
  pending: [replicated('pending'), 'finding replication'],
  current: [replicated('current'), ''],
  overdue: [replicated('overdue'), 'finding replication'],
  diverged: [replicated('diverged'), 'finding replication'],
};

function routed(name: keyof Route['checks']): ClusterFacts {
  const [ok, check] = [{ status: 'ok', message: '' } as const, { status: 'warning', message: 'why' } as const];
  const checks = { proxy: ok, dns: ok, certificate: ok, backend: ok, [name]: check };
  const backends = [{ instance: 'x', location: 'b', address: '', port: 80, online: false }];
  const route: Route = {
    name: 'a.example.com',
    host: 'a.example.com',
    path: '/',
    project: 'shop',
    url: '',
    backends,
    status: 'warning',
    checks,
  };
  const certificates = name === 'certificate' ? [{ host: route.host, project: 'shop', instance: 'x', check, expiresMs: undefined }] : [];
  return otherwiseWell({ routes: { hosts: 1, proxies: [], certificates, troubled: [route] } });
}

const ROUTES: Readonly<Record<keyof Route['checks'], Row>> = {
  proxy: [routed('proxy'), 'finding route'],
  dns: [routed('dns'), 'note route'],
  certificate: [routed('certificate'), 'finding route'],
  backend: [routed('backend'), 'finding route'],
  request: [routed('request'), 'finding route'],
};

const STACKS: Readonly<Record<Stack['status'], Row | 'no problem'>> = {
  Running: 'no problem',
  Stopped: 'no problem',
  Down: 'no problem',
  Changing: 'no problem',
  Degraded: [otherwiseWell({ stacks: { interrupted: [], partlyStopped: [SHOP] } }), 'note stack'],
  Interrupted: [otherwiseWell({ stacks: { interrupted: [SHOP], partlyStopped: [] } }), 'finding stack'],
};

const examined = (status: CheckStatus): ClusterFacts =>
  onMember({
    host: { unrepaired: [], disks: [], doctor: [{ area: 'networks', name: 'dnsmasq', status, detail: 'why', advice: 'Install it' }] },
  });

const DOCTOR: Readonly<Record<CheckStatus, Row>> = {
  ok: [examined('ok'), ''],
  warning: [examined('warning'), 'note doctor'],
  error: [examined('error'), 'finding doctor'],
};

const OTHERS: Readonly<Record<string, Row>> = {
  'no repository': [cluster(), 'note restore'],
  'no backup': [protectedAs({ restores: [] }), 'note restore'],
  'a schedule that is newer than the listing': [protectedAs({ restores: [] }, [job({})]), ''],
  'no backup yet': [restoring({ restorable_to: null, problem: 'It has no backup yet' }), 'note restore'],
  'files that a scheduled backup has left out': [restoring({ problem: 'why' }, [job({ omission: 'why' })]), 'finding backup'],
  'a difference of verify': [otherwiseWell(warning('differencesFound')), 'finding warning'],
};

describe.each(Object.entries({ RESTORES, JOBS, REPLICAS, ROUTES, STACKS, DOCTOR, OTHERS }))('%s', (_table, rows) => {
  const problems = Object.entries<Row | 'no problem'>(rows).flatMap(([kind, row]) =>
    row === 'no problem' ? [] : [[kind, ...row] as const],
  );
  test.each(problems)('%s is reported once, with commands that the client accepts', async (_kind, facts, expected) => {
    expect(reported(facts)).toBe(expected);
    const { status, findings, notes = [] } = judge(facts);
    expect(status === 'ok').toBe(!expected.startsWith('finding'));
    for (const line of [...findings, ...notes].flatMap(({ commands }) => commands).filter((one) => one.startsWith('incus ')))
      expect([line, await problemOf(line)]).toEqual([line, undefined]);
  });
});

test.each(Object.entries(RESTORES))('the row for %s has that gap, and its finding concerns protection', (gap, [facts]) => {
  expect(restoreGapOf(facts.protection.objects[0]!.restores[0]!, facts.protection.repositories[0]?.problem !== '')).toBe(gap);
  expect(judge(facts).findings.filter(({ protection }) => !protection)).toEqual([]);
});

const FAILOVERS: Readonly<Record<FailoverStatus, string>> = {
  blocked: 'finding failover',
  manual: 'note failover',
  automatic: 'note failover',
  none: '',
};

test.each(Object.keys(FAILOVER_REMEDIES) as FailoverGap[])('a failover with the gap %s is reported unless none is set up', (x_code) => {
  for (const [status, expected] of Object.entries(FAILOVERS) as [FailoverStatus, string][]) {
    const failover = { status, x_code, reason: 'why', member: '', loses_seconds: null, proven_at: null };
    expect([status, reported(protectedAs({ failover }))]).toEqual([status, expected]);
  }
});

test('every kind of stored warning is reported, except that of a backup job, which has its own check', () => {
  const members = [member('a'), member('b', { answer: { kind: 'error', message: 'timed out' } })];
  const isReported = (kind: WarningKind): boolean => / warning/.test(reported(otherwiseWell({ members, ...warning(kind) })));
  expect((Object.keys(WARNING_TYPES) as WarningKind[]).filter((kind) => !isReported(kind))).toEqual(['backupFailed']);
});

test('50,000 instances without backups are one note', () => {
  const facts = protectedAs({ restores: [] });
  const objects = Array.from({ length: 50_000 }, () => facts.protection.objects[0]!);
  expect(judge({ ...facts, protection: { ...facts.protection, objects } }).notes).toMatchObject([
    { message: 'No backup is scheduled for instance "x" in project "shop" and 49999 others' },
  ]);
});
