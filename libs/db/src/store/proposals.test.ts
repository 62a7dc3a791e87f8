import { expect, test } from '@jest/globals';
import type { LogStatus, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { Proposals } from './proposals.js';
import { inVirtualTime } from '../../../../test/fixtures/virtual-time.js';

/** The log of a single server that accepts everything and is too slow to apply it. @returns The error, and the number of proposals. */
async function carryOnSlowLog(bytes: number): Promise<[error: unknown, count: number]> {
  const status = { self: 'a', role: 'leader', leader: 'a', members: [{ id: 'a', kind: 'voter', reachable: true }] } as unknown as LogStatus;
  let count = 0;
  const log = { status: () => status, propose: () => Promise.resolve((count++, 'accepted')) } as unknown as ReplicatedLog;
  const proposals = new Proposals(() => log, { totalMs: 100, electionMs: 100, repeatMs: 20, pauseMs: 1, returnMs: 0 }, String);
  return [await inVirtualTime(() => proposals.carry('id', new Uint8Array(bytes), performance.now())).catch(String), count];
}

test('a large change that the log is slow to apply is not proposed again, and the error does not blame an election', async () => {
  expect(await carryOnSlowLog(3_500_000)).toEqual([expect.stringContaining('the database is too busy'), 1]);
});
