/** Finds partial partitions from what members say in their pings. It serves reports only: no failover depends on it. */
import type { LogMemberId, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { presenceIn } from './presence.js';

/** Members notice the loss or return of a peer at different times, which looks like a cut for a moment. */
const CONFIRMED_MS = 4_000;

type Ends = readonly [LogMemberId, LogMemberId];
type Heard = Pick<LogStatus, 'self' | 'members'>;

/** Two members that both run, and of which at least one does not hear the other. */
export interface CutLink {
  readonly ends: Ends;
  readonly cutMs: number;
}

export const missesIn = ({ members }: Heard): LogMemberId[] => members.filter(({ reachable }) => !reachable).map(({ id }) => id);

function suspectsIn(status: Heard): Map<string, Ends> {
  const reports = status.members.flatMap(({ id, reachable, isStalled, note }) => {
    const misses = id === status.self ? missesIn(status) : presenceIn(note)?.misses;
    return reachable && isStalled !== true && misses !== undefined ? [{ id, misses }] : [];
  });
  const runs = (member: LogMemberId): boolean =>
    status.members.some(({ id }) => id === member) && reports.some(({ misses }) => !misses.includes(member));
  const links = reports.flatMap(({ id, misses }) => misses.filter(runs).map((other): Ends => (id < other ? [id, other] : [other, id])));
  return new Map(links.map((ends) => [ends.join(), ends]));
}

export class CutLinks {
  private suspects = new Map<string, CutLink>();

  round(status: Heard, passedMs: number): void {
    const before = this.suspects;
    this.suspects = new Map();
    for (const [key, ends] of suspectsIn(status)) this.suspects.set(key, { ends, cutMs: (before.get(key)?.cutMs ?? 0) + passedMs });
  }

  get confirmed(): CutLink[] {
    return [...this.suspects.values()].filter(({ cutMs }) => cutMs >= CONFIRMED_MS);
  }
}

/**
 * The status in which only members that all reach each other count as reachable, from whichever side it is seen.
 * @param without A member that is taken as lost, so that its links do not matter.
 */
export function acrossCuts(status: LogStatus, links: readonly CutLink[], without?: LogMemberId): LogStatus {
  const running = links.flatMap(({ ends }) => ends);
  const cutsOf = (member: LogMemberId): number => running.filter((id) => id === member).length;
  const voters = new Set(status.members.filter(({ kind }) => kind === 'voter').map(({ id }) => id));
  const apart = new Set([without]);
  for (const { ends } of links) {
    const [a, b] = ends;
    if (ends.every((id) => voters.has(id) && !apart.has(id))) apart.add(cutsOf(a) > cutsOf(b) ? a : b);
  }
  const members = status.members.map((one) => ({ ...one, reachable: (one.reachable || running.includes(one.id)) && !apart.has(one.id) }));
  return { ...status, members };
}
