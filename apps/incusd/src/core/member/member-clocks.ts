import { CLOCK_TOLERANCE_MS } from '@incus/base/clock.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Peers } from './peers.js';

const PATIENCE = { timeoutMs: 5_000 };

/** The clocks of the other members. */
export interface OtherClocks {
  count(): number;
  /** @returns The times of those that answer, in milliseconds since 1970. */
  read(): Promise<number[]>;
}

export function clocksOf(peers: Peers): OtherClocks {
  const ask = (node: NodeRecord): Promise<number> => peers.call(node, 'clock', undefined, PATIENCE);
  return {
    count: () => peers.others().length,
    read: async () =>
      (await Promise.allSettled(peers.reachable().map(ask))).flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : [])),
  };
}

/** The latest time that a majority of the members has reached. @returns Undefined unless the clocks of that majority agree. */
export function majorityTime(times: readonly number[], members: number): number | undefined {
  const majority = Math.floor(members / 2) + 1;
  const latestFirst = times.toSorted((a, b) => b - a);
  return latestFirst.slice(majority - 1).find((earliest, at) => (latestFirst[at] ?? Infinity) - earliest <= CLOCK_TOLERANCE_MS);
}
