import { expect, test } from '@jest/globals';
import { type ApplyFailure, ApplyFailures } from './apply-failures.js';
import { rolloutReport } from './rollout-report.js';

const failure = (name: string, revision: number, project = 'default'): ApplyFailure => ({
  ...{ type: 'network', project, name, revision },
  reason: 'nft failed',
});
const report = (...failures: ApplyFailure[]): ReturnType<typeof rolloutReport> =>
  rolloutReport([{ member: 'm2', kind: 'answered', failures }], 10, ({ project }) => project === 'default');

test('a failure of this change is an error, an older one a warning', () => {
  expect(report(failure('new', 11), failure('old', 10))).toEqual({
    errors: ['member "m2" could not apply it to network "new": nft failed'],
    warnings: ['member "m2" still cannot configure network "old": nft failed'],
  });
});

test('an offline member is a warning, a member that answers with an error is an error', () => {
  const outcomes = [
    { member: 'm2', kind: 'offline' },
    { member: 'm3', kind: 'refused', reason: 'disk full' },
  ] as const;
  expect(rolloutReport(outcomes, 10, () => true)).toEqual({
    errors: ['member "m3" could not apply it: disk full'],
    warnings: ['member "m2" is offline and applies the change when it returns'],
  });
});

test('objects that the client may not see are not named', () => {
  expect(report(failure('secret', 11, 'other'), failure('older', 1, 'other'))).toEqual({
    errors: ['member "m2" could not apply it to an object of another project'],
    warnings: [],
  });
});

test('a thousand failures give six lines', () => {
  const { errors } = report(...Array.from({ length: 1000 }, (_, at) => failure(`n${at}`, 11)));
  expect(errors.slice(5)).toEqual(['995 more: see "incus warning list"']);
});

test('a failure keeps its revision until the wanted content changes', () => {
  const failures = new ApplyFailures();
  const revisionAfter = (wanted: string, revision: number): number | undefined => {
    failures.note({ type: 'network', project: 'default', name: 'n' }, new Error('no'), { wanted, revision });
    return failures.all[0]?.revision;
  };
  expect([revisionAfter('a', 1), revisionAfter('a', 2), revisionAfter('b', 3)]).toEqual([1, 1, 3]);
});
