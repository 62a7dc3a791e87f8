import { expect, test } from '@jest/globals';
import type { LogMemberStatus, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { healthOf } from './member-health.js';
import { logAddressFor } from '../log/member-log.js';
import { noteOf } from '../../core/member/presence.js';

const status = (reachable: boolean): LogStatus => ({
  self: 'a',
  role: 'leader',
  term: 1,
  leader: 'a',
  commit: 0,
  applied: 0,
  last: 0,
  first: 1,
  members: [{ id: 'b', kind: 'voter', reachable, match: 0 }],
  dropped: {},
});
const node = (state: NodeRecord['state'] = 'created'): NodeRecord => ({
  id: 2,
  name: 'two',
  description: '',
  address: '10.0.0.2:8443',
  state,
  arch: 2,
  schema: 2,
  apiExtensions: 1,
  failureDomain: 'default',
  roles: [],
  groups: ['default'],
  config: {},
  identity: { member: 'b', raftAddress: '10.0.0.2:18443', fingerprint: 'f', certificate: '' },
});

const observed = (reachable: boolean, sinceHeartbeatMs = 0) => ({
  status: status(reachable),
  sinceHeartbeatMs,
  hasLeft: false,
  nowMs: 60_000,
});

test('a member that falls silent is suspected first, and offline after the threshold', () => {
  expect(healthOf(node(), observed(true), 20_000)).toMatchObject({
    status: 'Online',
    message: 'Fully operational',
    isReachable: true,
  });
  expect(healthOf(node(), observed(false, 3_000), 20_000)).toMatchObject({
    status: 'Online',
    message: 'No heartbeat for 3.0s; not yet considered offline',
    isReachable: false,
  });
  expect(healthOf(node(), observed(false, 20_000), 20_000)).toMatchObject({
    status: 'Offline',
    message: 'No heartbeat for 20.0s (1970-01-01T00:00:40.000Z)',
  });
});

test('a stopping member is unreachable despite a recent heartbeat', () => {
  expect(healthOf(node(), { ...observed(true), hasLeft: true }, 20_000)).toMatchObject({ status: 'Online', isReachable: false });
});

test('a member whose daemon starts or drains is not shown as operational', () => {
  const messageIn = (phase: string): string => healthOf(node(), { ...observed(true), phase }, 20_000).message;
  expect(messageIn('starting')).toBe('The daemon is starting and does not answer yet');
  expect(messageIn('draining')).toMatch(/about to stop/);
  expect(messageIn('serving')).toBe('Fully operational');
});

test('a member in maintenance is shown so, unless it is offline', () => {
  expect(healthOf(node('evacuated'), observed(true), 20_000).status).toBe('Evacuated');
  expect(healthOf(node('evacuated'), observed(false, 30_000), 20_000).status).toBe('Offline');
});

test.each([
  ['10.0.0.1:8443', '10.0.0.1:18443'],
  ['[fd00::1]:8443', '[fd00::1]:18443'],
  ['host.example:60000', 'host.example:50000'],
])('the log of %s is at %s', (api, log) => {
  expect(logAddressFor(api)).toBe(log);
});

test('an address without a port is refused', () => {
  expect(() => logAddressFor('10.0.0.1')).toThrow('Invalid address');
});

test('stalled disks are named, and only the system disk makes a member offline', () => {
  const health = (said: Partial<LogMemberStatus>, stalledMs: number) => {
    const members = status(true).members.map((member) => ({ ...member, ...said }));
    return healthOf(node(), { ...observed(true), status: { ...status(true), members }, stalledMs }, 20_000);
  };
  const note = noteOf('serving', [
    { kind: 'pool', name: 'slow' },
    { kind: 'mount', name: '/nas' },
  ]);
  expect(health({ note }, 0)).toMatchObject({
    status: 'Online',
    message: 'Storage pool "slow" does not answer. The file system at "/nas" does not answer',
  });
  expect(health({ isStalled: true }, 1_000).status).toBe('Online');
  expect(health({ isStalled: true }, 20_000)).toMatchObject({ status: 'Offline', message: 'The system disk does not answer' });
});

test('across a cut link, a member is offline only if the leader misses it', () => {
  const seenByFollower = (isLeader: boolean) => {
    const cutFrom = [{ name: 'one', isLeader, cutMs: 30_000 }];
    return healthOf(node(), { ...observed(isLeader, 30_000), status: { ...status(isLeader), leader: 'c' }, cutFrom }, 20_000);
  };
  expect(seenByFollower(true)).toMatchObject({ status: 'Offline', message: expect.stringContaining('and the leader "one"') });
  expect(seenByFollower(false)).toMatchObject({ status: 'Online', message: expect.stringContaining('and "one"') });
});

test('a member whose deputy renews the lease has lost only its daemon', () => {
  expect(healthOf(node(), { ...observed(false, 30_000), hasDeputy: true }, 20_000)).toMatchObject({
    status: 'Offline',
    message: expect.stringContaining('the host is up'),
    isDaemonAway: true,
  });
});
