import { expect, test } from '@jest/globals';
import type { HealthFinding, HealthSeverity } from '@incus/api/cluster/health.js';
import type { ReportedFinding } from '@incus/db/repositories/server/notification-targets.repository.js';
import { closed, OPEN, RESOLVED } from '../health/finding-ends.js';
import { FindingHistory } from './finding-history.js';

const SEVERITIES: Readonly<Record<string, readonly HealthSeverity[]>> = { w: ['warning'], C: ['critical'], '2': ['warning', 'warning'] };

/**
 * Each character is one look, a minute after the last: no finding (.), a warning (w), two (2), a critical one (C), or a member that
 * cannot be checked (?), an object that is not shown to work (o) or is deleted (d). At `|` a different member takes over.
 * The result has what was sent: F for firing, R for resolved, C for closed.
 */
function sent(looks: string, severity: HealthSeverity = 'warning'): string {
  let history = new FindingHistory();
  let known: ReportedFinding[] = [];
  return looks.replace(/./g, (look, at: number) => {
    if (look === '|') {
      history = new FindingHistory();
      return look;
    }
    const findings = (SEVERITIES[look] ?? []).map(
      (level): HealthFinding => ({
        check: 'pool',
        severity: level,
        member: 'm2',
        entity_url: '/p',
        message: `${at}%`,
        advice: '',
        commands: [],
      }),
    );
    const endOf = () => ({ o: OPEN, d: closed('Deleted') })[look] ?? RESOLVED;
    history.observe({ findings, endOf, members: [{ name: 'm2', version: '', checked: look !== '?' }] }, at * 60_000);
    const { items, reported } = history.newsFor(known, { severity, delayMs: 60_000 });
    known = reported;
    return items[0]?.state[0]?.toUpperCase() ?? '.';
  });
}

test.each([
  ['a finding that lasts is sent once, and again when it is gone', '.wwww...', '..F...R.'],
  ['a short one is not sent', '.w.C.w..', '........'],
  ['one that flaps stays reported', 'ww.w.w..', '.F.....R'],
  ['it is sent again when it becomes critical, each time', 'wwCCwwCC', '.F.F...F'],
  ['a further finding about the same object is sent', 'ww22w2', '.FF...'],
  ['a new leader repeats nothing, and resolves it', 'ww|ww|..', '.F|..|.R'],
  ['it is not resolved while its member cannot be checked', 'ww???ww??..', '.F........R'],
  ['it is not resolved before the object works', 'wwooowoo.', '.F......R'],
  ['it is closed when the object is deleted', 'wwddd', '.F.C.'],
])('%s', (_title, looks, expected) => {
  expect(sent(looks)).toBe(expected);
});

test('a target for critical findings hears when one is critical, and when it no longer is', () => {
  expect(sent('wwCCww..', 'critical')).toBe('...F.C..');
});
