import { setTimeout as sleep } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ServerStatus } from './server-status.js';

/** A connection to a server that can be used. */
export interface Candidate {
  readonly role: ServerStatus['role'];
  close(): void;
}

/** The server answers but cannot be used now. That may change when its cluster has elected a leader. */
export class ServerNotReady extends Error {
  override readonly name = 'ServerNotReady';
}

/** @param isLastRound No later attempt follows. */
type Attempt<T> = (address: string, options: { readonly signal: AbortSignal; readonly isLastRound: boolean }) => Promise<T>;

/** Several times OVN's default election timeout. */
const ELECTION_MS = 5_000;
const ROUND_MS = 250;

/**
 * Tries all addresses at once, so that a silent server costs no time. The choice is the leader of a cluster, or the first standalone
 * server of the list, or else a follower, which forwards writes to its leader.
 * @throws Fault `unavailable` with the reason for each address
 */
export async function chooseServer<T extends Candidate>(addresses: readonly string[], attempt: Attempt<T>): Promise<T> {
  const deadline = performance.now() + ELECTION_MS;
  for (;;) {
    const isLastRound = performance.now() >= deadline;
    const abort = new AbortController();
    const results = addresses.map((address) =>
      attempt(address, { signal: abort.signal, isLastRound }).then(
        (server): Result<T> => ({ address, server }),
        (error: unknown): Result<T> => ({ address, error }),
      ),
    );
    const chosen = await Promise.race([leaderOf(results), firstOf(results)]);
    abort.abort();
    const all = await Promise.all(results);
    for (const { server } of all) if (server !== chosen) server?.close();
    if (chosen !== undefined) return chosen;
    if (isLastRound || !all.some(({ error }) => error instanceof ServerNotReady)) {
      const reasons = all.map(({ address, error }) => `${address}: ${messageOf(error)}`);
      throw new Fault('unavailable', `Failed to connect to OVSDB: ${reasons.join('; ')}`);
    }
    await sleep(ROUND_MS);
  }
}

interface Result<T> {
  readonly address: string;
  readonly server?: T;
  readonly error?: unknown;
}

/** Never resolves if there is no leader. */
const leaderOf = <T extends Candidate>(results: readonly Promise<Result<T>>[]): Promise<T> =>
  new Promise((resolve) => {
    for (const result of results) void result.then(({ server }) => server?.role === 'leader' && resolve(server));
  });

async function firstOf<T extends Candidate>(results: readonly Promise<Result<T>>[]): Promise<T | undefined> {
  let follower: T | undefined;
  for (const result of results) {
    const { server } = await result;
    if (server !== undefined && server.role !== 'follower') return server;
    follower ??= server;
  }
  return follower;
}
