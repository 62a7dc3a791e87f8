import { expect, test } from '@jest/globals';
import type { Remedy } from '@incus/base/remedy.js';
import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { problemOf } from '../../../../../test/fixtures/command-problem.js';
import { noFailover } from '../healing/failover-plans.js';
import { FAILOVER_REMEDIES, withRemedies } from './gap-remedies.js';

const WEB: Protection = {
  type: 'instance',
  name: 'web',
  project: 'shop',
  pool: 'p',
  location: 'm1',
  failover: noFailover('none', 'healing-off', 'why'),
  restores: [],
};
const RESTORE: RestoreProtection = {
  repository: 'r',
  restorable_to: '2027-01-01T00:00:00Z',
  backup: 'b',
  problem: '',
  left_out: [],
  same_disk: false,
  overdue: false,
  proven_at: null,
  drill_error: '',
};

async function expectUsable({ x_actions = [] }: Remedy): Promise<void> {
  expect(x_actions).not.toEqual([]);
  for (const { command } of x_actions) expect([command, command && (await problemOf(command))]).toEqual([command, undefined]);
}

test.each(Object.entries(FAILOVER_REMEDIES))('%s has actions that the client accepts', (_gap, remedyOf) => expectUsable(remedyOf(WEB)));

test.each(['instance', 'volume', 'bucket'] as const)('a %s without a backup is offered a schedule', (type) =>
  expectUsable(withRemedies({ ...WEB, type }, [])),
);

test('without healing, the action enables the protection', () => {
  expect(withRemedies(WEB, []).failover.x_actions?.[0]?.command).toBe('incus protection enable web --project shop');
});

test.each<[string, Partial<RestoreProtection>]>([
  ['repository-unavailable', { repository: 'away', problem: 'why' }],
  ['not-restorable', { restorable_to: null, problem: 'why' }],
  ['backup-overdue', { overdue: true }],
  ['drill-failed', { drill_error: 'why' }],
  ['volume-left-out', { left_out: ['p/data'] }],
  ['host-path-left-out', { left_out: ['/srv'] }],
  ['same-disk', { same_disk: true }],
])('a backup has the gap %s', async (code, gap) => {
  const [fine, lacking = RESTORE] = withRemedies({ ...WEB, restores: [RESTORE, { ...RESTORE, ...gap }] }, ['away']).restores;
  expect([fine?.x_code, lacking.x_code]).toEqual([undefined, code]);
  await expectUsable(lacking);
});
