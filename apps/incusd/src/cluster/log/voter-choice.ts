import type { LogMemberStatus, LogStatus } from '@incus/cluster/ports/replicated-log.js';

/** Facts about members that the log does not know, by their log ids. */
export interface MemberFacts {
  /** Offline or with a full disk for so long that a different member should replace it as a voter. */
  isGone(id: string): boolean;
  /** About to stop, unreachable, or with a full or stalled disk. */
  isLeaving(id: string): boolean;
  /** Members of one failure domain are likely to fail together. */
  domainOf(id: string): string;
}

export interface RoleChange {
  readonly kind: 'promote' | 'demote';
  readonly member: string;
}

const votersOf = (status: LogStatus): LogMemberStatus[] => status.members.filter((member) => member.kind === 'voter');

/** Whether the cluster would survive more failures after promoting learners. Only an odd number of voters gains anything. */
export function lacksVoters(status: LogStatus, votersMax: number): boolean {
  const possible = Math.min(status.members.length, votersMax);
  return votersOf(status).length < (possible % 2 === 0 ? possible - 1 : possible);
}

/** Learners that could vote, sorted by how well they spread the voters over failure domains. */
export function heirsOf(status: LogStatus, facts: MemberFacts, without?: string): LogMemberStatus[] {
  const present = votersOf(status).filter((member) => member.id !== without && !facts.isGone(member.id));
  const crowd = (id: string): number => present.filter((voter) => facts.domainOf(voter.id) === facts.domainOf(id)).length;
  return status.members
    .filter((member) => member.kind === 'learner' && member.reachable && member.isStalled !== true && !facts.isLeaving(member.id))
    .filter((member) => status.role !== 'leader' || (member.match ?? 0) > 0)
    .map((member, at) => ({ member, at, crowd: crowd(member.id) }))
    .toSorted((a, b) => a.crowd - b.crowd || a.at - b.at)
    .map(({ member }) => member);
}

/**
 * The leader's next membership change. It aims at the configured number of voters, no offline voter while a learner could vote, and no two
 * voters in one failure domain while a different domain has none. It avoids an even number of voters, which survives no more failures than
 * the odd number below it and needs a larger quorum.
 */
export function nextChange(status: LogStatus, votersMax: number, facts: MemberFacts): RoleChange | undefined {
  const voters = votersOf(status);
  const gone = voters.filter((member) => facts.isGone(member.id));
  const heirs = heirsOf(status, facts);
  const heir = heirs[0];
  const present = voters.length - gone.length;
  if (heir !== undefined && present < votersMax && (voters.length + heirs.length >= 3 || gone.length > 0))
    return { kind: 'promote', member: heir.id };
  // A leader whose disk is full hands over first.
  const leaving = gone.find((member) => member.id !== status.self);
  if (leaving !== undefined && voters.length > 1 && (voters.length % 2 === 0 || voters.length > votersMax))
    return { kind: 'demote', member: leaving.id };
  // A leader that is about to stop needs a voter to succeed it.
  const extra = facts.isGone(status.self) ? undefined : mostCrowded(status, facts);
  const isEvenForNothing = voters.length % 2 === 0 && heir === undefined && (voters.length > 2 || status.members.length === 2);
  if (extra !== undefined && (voters.length > votersMax || isEvenForNothing)) return { kind: 'demote', member: extra.member.id };
  // There are enough voters. Promote a learner in a free domain now; the next round demotes the voter that it replaces.
  if (heir !== undefined && extra !== undefined && extra.crowd > 1 && gone.length === 0 && voters.length === votersMax) {
    const isFree = !voters.some((voter) => facts.domainOf(voter.id) === facts.domainOf(heir.id));
    if (isFree) return { kind: 'promote', member: heir.id };
  }
  return undefined;
}

/** The voter that is needed least, never the leader. One that is about to stop goes first: its heir has just been promoted. */
function mostCrowded(status: LogStatus, facts: MemberFacts): { readonly member: LogMemberStatus; readonly crowd: number } | undefined {
  const voters = votersOf(status);
  const crowd = (id: string): number => voters.filter((voter) => facts.domainOf(voter.id) === facts.domainOf(id)).length;
  return voters
    .filter((member) => member.id !== status.self)
    .map((member, at) => ({ member, at, crowd: crowd(member.id) }))
    .toSorted((a, b) => Number(facts.isLeaving(b.member.id)) - Number(facts.isLeaving(a.member.id)) || b.crowd - a.crowd || b.at - a.at)[0];
}

/** The first few online learners are shown as standby members. */
export function standbysOf(status: LogStatus, standbysMax: number, isThere: (id: string) => boolean): ReadonlySet<string> {
  const learners = status.members.filter((member) => member.kind === 'learner' && isThere(member.id));
  return new Set(learners.slice(0, standbysMax).map((member) => member.id));
}
