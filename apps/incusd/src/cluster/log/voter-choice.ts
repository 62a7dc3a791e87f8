import type { LogMemberStatus, LogStatus } from '@incus/cluster/ports/replicated-log.js';

/** What is known of members besides the log's own view; each by its id in the log. */
export interface MemberFacts {
  /** Away, or without room on its disk, for so long that another one should vote in its place. */
  isGone(id: string): boolean;
  /** Said that it is about to go, is out of reach, or has no room on its disk. */
  isLeaving(id: string): boolean;
  /** Members of one are likely to be lost together. */
  domainOf(id: string): string;
}

export interface RoleChange {
  readonly kind: 'promote' | 'demote';
  readonly member: string;
}

const votersOf = (status: LogStatus): LogMemberStatus[] => status.members.filter((member) => member.kind === 'voter');

/** Learners that could vote, whoever spreads the voters best first. */
export function heirsOf(status: LogStatus, facts: MemberFacts, without?: string): LogMemberStatus[] {
  const present = votersOf(status).filter((member) => member.id !== without && !facts.isGone(member.id));
  const crowd = (id: string): number => present.filter((voter) => facts.domainOf(voter.id) === facts.domainOf(id)).length;
  return status.members
    .filter((member) => member.kind === 'learner' && member.reachable && !facts.isLeaving(member.id))
    .filter((member) => status.role !== 'leader' || (member.match ?? 0) > 0)
    .map((member, at) => ({ member, at, crowd: crowd(member.id) }))
    .toSorted((a, b) => a.crowd - b.crowd || a.at - b.at)
    .map(({ member }) => member);
}

/**
 * What the leader should change next: as many voters as are wanted, none that is gone while another could vote, and no two in
 * one failure domain while another domain has none. An even number of voters survives no more losses than the odd one below
 * it, and needs one more for a majority.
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
  // A leader that is to go needs another voter to lead.
  const extra = facts.isGone(status.self) ? undefined : mostCrowded(status, facts);
  const isEvenForNothing = voters.length % 2 === 0 && heir === undefined && (voters.length > 2 || status.members.length === 2);
  if (extra !== undefined && (voters.length > votersMax || isEvenForNothing)) return { kind: 'demote', member: extra.member.id };
  // The wanted number is there. Whoever is moved to a free domain comes first, whose place it takes goes in the next round.
  if (heir !== undefined && extra !== undefined && extra.crowd > 1 && gone.length === 0 && voters.length === votersMax) {
    const isFree = !voters.some((voter) => facts.domainOf(voter.id) === facts.domainOf(heir.id));
    if (isFree) return { kind: 'promote', member: heir.id };
  }
  return undefined;
}

/** The voter that is missed least, never the leader. */
function mostCrowded(status: LogStatus, facts: MemberFacts): { readonly member: LogMemberStatus; readonly crowd: number } | undefined {
  const voters = votersOf(status);
  const crowd = (id: string): number => voters.filter((voter) => facts.domainOf(voter.id) === facts.domainOf(id)).length;
  return voters
    .filter((member) => member.id !== status.self)
    .map((member, at) => ({ member, at, crowd: crowd(member.id) }))
    .toSorted((a, b) => b.crowd - a.crowd || b.at - a.at)[0];
}

/** Of the learners that are there the first few are ready to vote, and shown so; the others just follow. */
export function standbysOf(status: LogStatus, standbysMax: number, isThere: (id: string) => boolean): ReadonlySet<string> {
  const learners = status.members.filter((member) => member.kind === 'learner' && isThere(member.id));
  return new Set(learners.slice(0, standbysMax).map((member) => member.id));
}
