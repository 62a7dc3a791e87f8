import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { LogStatus } from '../../ports/replicated-log.js';
import type { RaftStatus } from '../../raft/ready.js';
import { StatusTeller } from './status-teller.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

// Found by a member that had lost its log: the leader never learned that it had caught up, and gave it no vote.
test('how far a follower is gets told although the log itself is at rest', () => {
  const told: LogStatus[] = [];
  const own = { farewell: () => undefined, note: () => '', isFull: () => false, isStalled: () => false };
  const teller = new StatusTeller('a' as never, { peers: () => [], dropped: () => ({}) } as never, 1000, own, (status) =>
    told.push(status),
  );
  const statusWith = (match: number): RaftStatus =>
    ({
      ...{ role: 'leader', term: 2, leader: 'a', commit: 7, applied: 7, last: { index: 7, term: 2 }, base: { index: 0, term: 0 } },
      ...{ membership: { voters: ['a'], learners: ['b'] }, stopped: undefined, dropped: {} },
      followers: new Map([['b', { match, active: true, mode: 'replicate' }]]),
    }) as unknown as RaftStatus;
  teller.tell(statusWith(0));
  jest.advanceTimersByTime(300);
  teller.tell(statusWith(7));
  expect(told.map(({ members }) => members[1]?.match)).toEqual([0, 7]);
});
