import { expect, test } from '@jest/globals';
import type { BackupFacts, ScheduledJob } from '../health/facts/backup-facts.js';
import { backupSeries } from './backup-series.js';

const job = (name: string, project: string, member: string): ScheduledJob => ({
  ...{ repository: 'offsite', type: project === '' ? 'prune' : 'container', project, name, pool: '', member },
  ...{ problem: '', error: '', isOverdue: false, succeededMs: undefined },
});

const FACTS: BackupFacts = {
  jobs: [job('a1', 'default', 'a'), job('b1', 'shop', 'b'), job('c1', 'shop', 'c'), job('', '', '')],
  repositories: [{ name: 'offsite', damage: '' }],
};

const served = (self: string, reachable: string, isFirst: boolean, allowed?: ReadonlySet<string>): string =>
  [
    ...backupSeries(FACTS, { self, reachable: new Set(reachable), isFirst }, allowed).matchAll(
      /^incus_backup_(?:job_failed|(repository)).*/gm,
    ),
  ]
    .map(([line, repository]) => repository ?? /name="(\w+)"/.exec(line)?.[1] ?? 'prune')
    .join(' ');

test('each member serves its own jobs, and the first one also the repositories', () => {
  expect([served('a', 'bc', true), served('b', 'ac', false), served('c', 'ab', false)]).toEqual(['a1 prune repository', 'b1', 'c1']);
});

test('the first reachable member serves the jobs of an unreachable member', () => {
  expect([served('b', 'c', true), served('c', 'b', false)]).toEqual(['a1 b1 prune repository', 'c1']);
});

test('a restricted certificate sees only the jobs of its projects', () => {
  expect(served('a', '', true, new Set(['shop']))).toBe('b1 c1');
});
