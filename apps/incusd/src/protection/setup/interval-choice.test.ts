import { expect, test } from '@jest/globals';
import type { ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { IntervalChoice } from './interval-choice.js';

const planOf = (nodeId: number, pools: readonly string[], interval = ''): ReplicationPlan =>
  ({
    instance: { nodeId, location: `m${nodeId}`, expandedConfig: { 'replication.interval': interval } },
    volumes: pools.map((pool) => ({ pool })),
    targets: [{ id: 9 }],
  }) as unknown as ReplicationPlan;

const hasStreams = (pool: string): boolean => pool === 'btrfs';

test('one volume that rsync has to scan makes the interval long', () => {
  const choice = new IntervalChoice([], hasStreams);
  expect(choice.take(planOf(1, ['btrfs']))).toEqual({ interval: '3s', note: expect.stringContaining('while an instance writes') });
  expect(choice.take(planOf(1, ['btrfs', 'dir']))).toEqual({ interval: '1m', note: expect.stringContaining('Pool "dir"') });
});

test('a member gets no more frequent copies than it updates at a time', () => {
  const present = ['2s', '5s', '1m'].map((interval) => planOf(1, ['btrfs'], interval));
  const choice = new IntervalChoice(present, hasStreams);
  expect([1, 1, 1, 2].map((nodeId) => choice.take(planOf(nodeId, ['btrfs'])).interval)).toEqual(['3s', '3s', '1m', '3s']);
});
