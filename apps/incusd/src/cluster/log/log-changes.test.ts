import { expect, test } from '@jest/globals';
import type { LogMembershipChange, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { refusalFault } from '@incus/cluster/runtime/refusal-faults.js';
import { removeFromLog } from './log-changes.js';

const FACTS = { isGone: () => false, isLeaving: () => false, domainOf: (id: string) => id };

/** The voter "a" and the learner "b". The leader undoes the first promotions of "b" at once. */
function pair(demotions: number) {
  const kinds = new Map(Object.entries({ a: 'voter', b: 'learner' }));
  let promotions = 0;
  return {
    kinds,
    status: () => ({ role: 'learner', members: [...kinds].map(([id, kind]) => ({ id, kind, reachable: true })) }) as unknown as LogStatus,
    change: async ({ kind, member }: LogMembershipChange): Promise<void> => {
      if (kind === 'promote') kinds.set(member, ++promotions > demotions ? 'voter' : 'learner');
      else if (kinds.get('b') === 'voter') kinds.delete(member);
      else throw refusalFault('last-voter');
    },
  };
}

test('the only voter of two members is removed although the leader demotes its heir in between', async () => {
  const log = pair(2);
  await removeFromLog(log, 'a', FACTS, new AbortController().signal);
  expect([...log.kinds]).toEqual([['b', 'voter']]);
});

test('the refusal is reported when the time is up', async () => {
  await expect(removeFromLog(pair(Infinity), 'a', FACTS, AbortSignal.abort())).rejects.toThrow('The last voter must stay');
});
