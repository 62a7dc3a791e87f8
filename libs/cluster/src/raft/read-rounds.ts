import type { Member } from './member.js';
import type { Progress } from './progress.js';
import type { LogIndex, MemberId } from './types.js';

interface Read {
  readonly readId: bigint;
  /** Undefined: asked on this member. */
  readonly from: MemberId | undefined;
}

/**
 * Linearizable reads without a log entry (§8, thesis §6.4): a read waits until a majority has confirmed the leader in a round
 * that began after the read arrived. One round is under way at a time; what arrives meanwhile shares the next.
 */
export class ReadRounds {
  /** Number of the newest round; on every append and heartbeat, and echoed by the answers. */
  round = 0;
  private open: { readonly index: LogIndex; readonly reads: readonly Read[]; readonly begunAt: number } | undefined;
  private waiting: Read[] = [];
  private now = 0;
  private leaseUntil = 0;
  private mayLease: boolean;

  /** @param broadcast Sends a heartbeat with the number of the round to every voter. */
  constructor(
    private readonly member: Member,
    private readonly broadcast: () => void,
  ) {
    this.mayLease = member.options.leaseTicks !== undefined;
  }

  tick(): void {
    this.now++;
  }

  /** Keeps the lease alive, where there is one. */
  renew(): void {
    if (this.mayLease && this.open === undefined) this.begin();
  }

  endLease(): void {
    this.mayLease = false;
    this.leaseUntil = 0;
  }

  ask(read: Read, progress: ReadonlyMap<MemberId, Progress>): void {
    if (this.hasCommittedOwn && this.now < this.leaseUntil) return this.answer(read, this.member.commit);
    this.waiting.push(read);
    this.beginIfIdle(progress);
  }

  /** Only after an entry of its own term is the leader's commit index the newest there is (§8). */
  committed(progress: ReadonlyMap<MemberId, Progress>): void {
    this.beginIfIdle(progress);
  }

  confirm(progress: ReadonlyMap<MemberId, Progress>): void {
    const { member, open } = this;
    if (open === undefined) return;
    const { voters } = member.membership;
    const confirmations = voters.filter((voter) => voter === member.self || (progress.get(voter)?.round ?? 0) >= this.round).length;
    if (!member.rules.isReadConfirmed(confirmations, voters)) return;
    this.open = undefined;
    if (this.mayLease) this.leaseUntil = open.begunAt + (member.options.leaseTicks ?? 0);
    for (const read of open.reads) this.answer(read, open.index);
    this.beginIfIdle(progress);
  }

  /** Leadership ended: whoever asked may ask the next leader. */
  abandon(): void {
    for (const read of [...(this.open?.reads ?? []), ...this.waiting]) this.answer(read, undefined);
    this.open = undefined;
    this.waiting = [];
  }

  private get hasCommittedOwn(): boolean {
    return this.member.log.termAt(this.member.commit) === this.member.term;
  }

  private beginIfIdle(progress: ReadonlyMap<MemberId, Progress>): void {
    if (this.open !== undefined || this.waiting.length === 0 || !this.hasCommittedOwn) return;
    this.begin();
    this.confirm(progress);
  }

  private begin(): void {
    this.round++;
    this.open = { index: this.member.commit, reads: this.waiting, begunAt: this.now };
    this.waiting = [];
    this.broadcast();
  }

  private answer(read: Read, index: LogIndex | undefined): void {
    if (read.from === undefined) this.member.answerRead(read.readId, index);
    else this.member.sendInTerm(read.from, { kind: 'read-reply', readId: read.readId, index });
  }
}
