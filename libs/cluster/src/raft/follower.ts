import { invariant } from '@incus/base/invariant.js';
import type { Member, Role } from './member.js';
import type { MessageOf, RaftMessage } from './messages.js';
import type { RaftInput } from './ready.js';
import { samePosition, type LogIndex, type MemberId } from './types.js';

/** After its leader's process has ended, a follower waits so many ticks until the others have noticed, too. */
const NOTICE_TICKS = 2;
/** Two that stand for election at once may both lose: each leaves the ones before it so many ticks. */
const TURN_TICKS = 3;

/** Follows a leader, or waits for one. Learners and members that were stopped are followers too. */
export class Follower implements Role {
  readonly kind = 'follower';
  private elapsed = 0;
  private timeout: number;
  /** Reads passed on to the leader, with the tick at which their answer is given up. */
  private readonly reads = new Map<bigint, number>();
  private now = 0;

  constructor(private readonly member: Member) {
    this.timeout = member.drawElectionTicks();
  }

  tick(): void {
    const { member } = this;
    this.now++;
    this.elapsed++;
    member.sinceLeader++;
    for (const [readId, until] of this.reads) if (until <= this.now) this.answer(readId, undefined);
    if (this.elapsed < this.timeout && !this.isAlone) return;
    this.waitAnew();
    if (member.mayCampaign) member.turn({ to: 'pre-candidate' });
  }

  quietTicks(): number {
    if (this.isAlone) return 0;
    // All reads have the same patience, so the oldest ends first.
    const [readUntil = Number.POSITIVE_INFINITY] = this.reads.values();
    return Math.min(this.timeout - this.elapsed, readUntil - this.now) - 1;
  }

  /** Full patience again: somebody deserving was heard. */
  waitAnew(): void {
    this.elapsed = 0;
    this.timeout = this.member.drawElectionTicks();
  }

  /** Does not wait for the leader's silence to become long enough. Not under a lease, which promises the leader that time. */
  noteGone(gone: MemberId): void {
    const { member } = this;
    const { electionTicksMin, leaseTicks } = member.options;
    if (gone !== member.leader || leaseTicks !== undefined) return;
    const place = member.membership.voters
      .filter((voter) => voter !== gone)
      .toSorted()
      .indexOf(member.self);
    if (place < 0) return;
    member.sinceLeader = Math.max(member.sinceLeader, electionTicksMin);
    this.timeout = Math.min(this.timeout, this.elapsed + NOTICE_TICKS + place * TURN_TICKS);
  }

  receive(message: RaftMessage): void {
    switch (message.kind) {
      case 'append':
        this.hearLeader(message);
        return this.append(message);
      case 'heartbeat':
        this.hearLeader(message);
        return this.heartbeat(message);
      case 'snapshot':
        this.hearLeader(message);
        return this.snapshot(message);
      case 'timeout-now':
        if (this.member.mayCampaign) this.member.turn({ to: 'candidate', transfer: true });
        return;
      case 'read':
        return this.member.reply(message.from, { kind: 'read-reply', readId: message.readId, index: undefined });
      case 'read-reply':
        return this.answer(message.readId, message.index);
      default:
        // Replies to what this member asked in a role it no longer has.
        return;
    }
  }

  propose(proposalId: bigint): void {
    this.member.refuse(proposalId, 'not-leader');
  }

  handle(input: Extract<RaftInput, { kind: 'change' | 'transfer' | 'read' | 'fetched' | 'snapshot-read' }>): void {
    const { member } = this;
    if (input.kind === 'change') return member.refuse(input.proposalId, 'not-leader');
    if (input.kind !== 'read') return;
    if (member.leader === undefined) return member.answerRead(input.readId, undefined);
    this.reads.set(input.readId, this.now + member.options.electionTicksMin);
    member.sendInTerm(member.leader, { kind: 'read', readId: input.readId });
  }

  persisted(): void {}

  flush(): void {}

  leave(): void {
    for (const readId of this.reads.keys()) this.answer(readId, undefined);
  }

  private get isAlone(): boolean {
    const { membership, self } = this.member;
    return membership.voters.length === 1 && membership.voters[0] === self;
  }

  private hearLeader(message: RaftMessage): void {
    const { member } = this;
    this.waitAnew();
    member.sinceLeader = 0;
    member.leader = message.from;
  }

  private append(message: MessageOf<'append'>): void {
    const { member } = this;
    const { log } = member;
    if (member.staged?.installing === true) return;
    if (message.prev.index < member.commit) return this.accepted(member.commit, message.round);
    if (!member.rules.mayAppendAfter(message.prev, log.termAt(message.prev.index))) {
      const hint = log.lastNotAbove({ index: Math.min(message.prev.index, log.last.index), term: message.prev.term });
      return member.reply(message.from, { kind: 'append-rejected', rejected: message.prev.index, hint, round: message.round });
    }
    const news = message.entries.findIndex((entry) => {
      const termHere = log.termAt(entry.index);
      return termHere === undefined || member.rules.conflicts(entry, termHere);
    });
    if (news >= 0) member.append(message.entries.slice(news));
    const match = message.prev.index + message.entries.length;
    member.commitTo(Math.min(message.commit, match));
    if (member.stopped === undefined) this.accepted(match, message.round);
  }

  private accepted(match: LogIndex, round: number): void {
    const { leader } = this.member;
    if (leader !== undefined) this.member.reply(leader, { kind: 'append-accepted', match, round });
  }

  private heartbeat(message: MessageOf<'heartbeat'>): void {
    const { member } = this;
    // Acknowledged in this very term, so on disk then; nothing of this term can have cut it off.
    if (message.match > member.log.last.index) return member.stop('forgot');
    member.commitTo(Math.min(message.commit, message.match));
    if (member.stopped !== undefined || message.quiet === true) return;
    // Behind the syncs of a slow disk it would come so late that the leader steps down.
    member.sendInTerm(message.from, { kind: 'heartbeat-reply', round: message.round });
  }

  private snapshot(message: MessageOf<'snapshot'>): void {
    const { member } = this;
    const { snapshot, offset, data } = message;
    if (member.staged?.installing === true) return;
    if (snapshot.index <= member.commit) return this.accepted(member.commit, 0);
    if (member.log.termAt(snapshot.index) === snapshot.term) {
      member.commitTo(snapshot.index);
      if (member.stopped === undefined) this.accepted(snapshot.index, 0);
      return;
    }
    const staged = member.staged;
    const continues = staged !== undefined && samePosition(staged.snapshot, snapshot) && staged.snapshot.digest === snapshot.digest;
    const expected = continues ? staged.offset : 0;
    if (offset === expected) {
      const next = offset + data.length;
      invariant(next <= snapshot.bytes, 'a snapshot is not longer than it says');
      member.stage({ snapshot, offset, data });
      member.staged = { snapshot, offset: next, installing: next === snapshot.bytes };
      if (next === snapshot.bytes) return member.install(snapshot);
    }
    const wanted = offset === expected ? offset + data.length : expected;
    member.reply(message.from, { kind: 'snapshot-progress', snapshot: { index: snapshot.index, term: snapshot.term }, offset: wanted });
  }

  private answer(readId: bigint, index: LogIndex | undefined): void {
    if (this.reads.delete(readId)) this.member.answerRead(readId, index);
  }
}
