import type { Prng } from '@incus/base/clock.js';
import { invariant } from '@incus/base/invariant.js';
import { LogView } from './log-view.js';
import { isMember, isVoter } from './membership.js';
import type { MessageBody, RaftMessage } from './messages.js';
import type { RaftOptions } from './options.js';
import type { DropCounts, RaftInput, Ready, Refusal, RefusalReason, RoleKind, SnapshotChunk } from './ready.js';
import type { RaftRules } from './rules.js';
import type {
  HardState,
  LogEntry,
  LogIndex,
  LogPosition,
  MemberId,
  Membership,
  RecoveredState,
  SnapshotMeta,
  StopReason,
  Term,
} from './types.js';

/** Compaction looks back no finer than this. */
const MARK_BYTES_MIN = 256;

/** What a member does differently as follower, candidate and leader. What is common to all is in `core.ts`. */
export interface Role {
  readonly kind: RoleKind;
  tick(): void;
  /** How many further ticks would only count; less than 0 counts as 0. */
  quietTicks(): number;
  receive(message: RaftMessage): void;
  propose(proposalId: bigint, command: Uint8Array): void;
  /** Sends what piled up during the steps since the last Ready. */
  flush(): void;
  /** Another role takes over; what was promised to somebody is answered now. */
  leave(): void;
  handle(input: Extract<RaftInput, { kind: 'change' | 'transfer' | 'read' | 'fetched' | 'snapshot-read' }>): void;
  /** Something of this member's own became durable. */
  persisted(): void;
}

export type Turn =
  | { readonly to: 'follower'; readonly term: Term; readonly leader: MemberId | undefined }
  | { readonly to: 'pre-candidate' }
  | { readonly to: 'candidate'; readonly transfer: boolean }
  | { readonly to: 'leader' };

type Mutable<T> = { -readonly [K in keyof T]: T[K] extends readonly (infer E)[] ? E[] : T[K] };
type Debts = Mutable<Omit<Ready, 'persist'>>;

const noDebts = (): Debts => ({
  send: [],
  fetch: [],
  snapshotReads: [],
  stage: [],
  sendAfterPersist: [],
  install: undefined,
  apply: [],
  accepted: [],
  refused: [],
  reads: [],
  takeSnapshot: false,
  compact: undefined,
});

/** What outlives a change of role: the state of the paper's figure 2, and the debts that pile up for the next Ready. */
export class Member {
  readonly log: LogView;
  readonly dropped: DropCounts = { wrongCluster: 0, wrongReceiver: 0, nonMember: 0, unsound: 0 };
  term: Term;
  votedFor: MemberId | undefined;
  leader: MemberId | undefined;
  commit: LogIndex;
  applied: LogIndex;
  /** Ticks since the leader was last heard; a leader hears itself. */
  sinceLeader = 0;
  stopped: StopReason | undefined;
  /** Term and vote that are on disk: a candidate's own vote counts only from then on. */
  durableVote: { readonly term: Term; readonly votedFor: MemberId | undefined };
  /** A snapshot being received or installed. */
  staged: { snapshot: SnapshotMeta; offset: number; installing: boolean } | undefined;
  snapshotAsked = false;
  private debts = noDebts();
  private handedApply: LogIndex;
  private hardStateChanged = false;
  private nextPersistId = 1;
  private persisting: { readonly id: number; last: LogIndex; readonly term: Term; readonly votedFor: MemberId | undefined }[] = [];

  constructor(
    readonly options: RaftOptions,
    readonly rules: RaftRules,
    recovered: RecoveredState,
    private readonly prng: Prng,
    private readonly turnTo: (turn: Turn) => void,
  ) {
    const markBytes = Math.floor(Math.min(options.retainBytes / 16, options.replayBytesMax / 4));
    this.log = new LogView(recovered, Math.max(MARK_BYTES_MIN, markBytes));
    this.term = recovered.hardState.term;
    this.votedFor = recovered.hardState.votedFor;
    this.durableVote = { term: this.term, votedFor: this.votedFor };
    this.applied = recovered.applied;
    this.handedApply = recovered.applied;
    this.commit = Math.min(this.log.last.index, Math.max(recovered.hardState.commit, recovered.snapshot.index, recovered.applied));
    this.stopped = recovered.stopped;
    this.staged = recovered.staged === undefined ? undefined : { ...recovered.staged, installing: false };
    invariant(this.term >= this.log.last.term, 'the term on disk is not behind the log');
  }

  get self(): MemberId {
    return this.options.self;
  }

  /** The newest membership in the log counts, committed or not (thesis §4.1). */
  get membership(): Membership {
    return this.log.history.latest.membership;
  }

  /**
   * A voter of the newest membership; or of the committed one while a newer is not: the entry that takes it out may be on no
   * other disk, and then nobody else can be elected (thesis §4.2.2).
   */
  get mayCampaign(): boolean {
    if (this.stopped !== undefined || this.staged?.installing === true) return false;
    return isVoter(this.membership, this.self) || isVoter(this.log.history.at(this.commit).membership, this.self);
  }

  turn(turn: Turn): void {
    this.turnTo(turn);
  }

  setTerm(term: Term, votedFor: MemberId | undefined): void {
    if (term === this.term && votedFor === this.votedFor) return;
    invariant(term >= this.term, 'terms never fall');
    this.term = term;
    this.votedFor = votedFor;
    this.hardStateChanged = true;
  }

  /** From [min, 2·min): far enough apart that one of several usually stands alone (§5.2). */
  drawElectionTicks(): number {
    const { electionTicksMin } = this.options;
    return electionTicksMin + Math.floor(this.prng.next() * electionTicksMin);
  }

  /** For everything that promises something about this member's disk. */
  reply(to: MemberId, body: MessageBody, term: Term = this.term): void {
    this.debts.sendAfterPersist.push({ cluster: this.options.cluster, from: this.self, to, term, ...body });
  }

  /** For a leader's appends and heartbeats. */
  sendNow(to: MemberId, body: MessageBody): void {
    this.debts.send.push({ cluster: this.options.cluster, from: this.self, to, term: this.term, ...body });
  }

  /** For a message that acknowledges no entry, and so need not wait for the syncs of a slow disk once its term is on it. */
  sendInTerm(to: MemberId, body: MessageBody): void {
    if (this.durableVote.term === this.term) this.sendNow(to, body);
    else this.reply(to, body);
  }

  refuse(proposalId: bigint, reason: RefusalReason): void {
    const refusal: Refusal = { proposalId, reason, leader: this.leader };
    this.debts.refused.push(refusal);
  }

  accept(proposalId: bigint, position: LogPosition): void {
    this.debts.accepted.push({ proposalId, term: position.term, index: position.index });
  }

  answerRead(readId: bigint, index: LogIndex | undefined): void {
    this.debts.reads.push({ readId, index });
  }

  askFetch(member: MemberId, from: LogIndex, bytesMax: number): void {
    this.debts.fetch.push({ member, from, bytesMax });
  }

  askSnapshotPart(member: MemberId, snapshot: LogPosition | undefined, offset: number): void {
    this.debts.snapshotReads.push({ member, snapshot, offset, bytesMax: this.options.snapshotChunkBytes });
  }

  stage(chunk: SnapshotChunk): void {
    this.debts.stage.push(chunk);
  }

  install(snapshot: SnapshotMeta): void {
    this.debts.install = snapshot;
  }

  append(entries: readonly LogEntry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    // What is still on its way to the disk may be cut off here; its arrival must not count for the entries that replace it.
    for (const one of this.persisting) one.last = Math.min(one.last, first.index - 1);
    this.log.append(entries, this.commit);
  }

  /** Commit moves forward; a member that reads its own removal there stops. */
  commitTo(index: LogIndex): void {
    if (index <= this.commit) return;
    invariant(index <= this.log.last.index, 'nothing is committed that this member does not have');
    const before = this.commit;
    this.commit = index;
    this.noticeRemoval(before, index);
  }

  /** The snapshot is installed; everything about the log starts again from it. */
  installed(snapshot: SnapshotMeta): void {
    const wasMember = isMember(this.log.history.at(this.commit).membership, this.self);
    this.log.reset(snapshot);
    this.commit = snapshot.index;
    this.applied = snapshot.index;
    this.handedApply = snapshot.index;
    this.persisting = this.persisting.map((one) => ({ ...one, last: Math.min(one.last, snapshot.index) }));
    this.debts.apply = [];
    this.snapshotAsked = false;
    if (wasMember && !isMember(snapshot.membership, this.self)) this.stop('removed');
  }

  persisted(id: number): void {
    for (let one = this.persisting[0]; one !== undefined && one.id <= id; one = this.persisting[0]) {
      this.persisting.shift();
      this.durableVote = { term: one.term, votedFor: one.votedFor };
      this.log.durable = Math.max(this.log.durable, one.last);
    }
  }

  /** Compaction goes by bytes: asks for a snapshot when the log after the last one is long. */
  appliedTo(index: LogIndex): void {
    if (index <= this.applied) return;
    this.applied = index;
    const { log } = this;
    // Applied entries serve followers, so a single server keeps few.
    const isAlone = this.membership.voters.length + this.membership.learners.length === 1;
    log.evict(this.options.memoryBytesMax / (isAlone ? 16 : 1), this.applied);
    this.takeSnapshotBeyond(this.options.snapshotEveryBytes);
  }

  /** Asks for a snapshot if so much log was applied since the last one. */
  takeSnapshotBeyond(bytes: number): void {
    const { log } = this;
    if (this.snapshotAsked || log.bytesAfter(log.snapshot.index) - log.bytesAfter(this.applied) < bytes) return;
    this.snapshotAsked = true;
    this.debts.takeSnapshot = true;
  }

  snapshotTaken(snapshot: SnapshotMeta): void {
    this.snapshotAsked = false;
    // What is being installed replaces the log; cutting the old one now would reach the disk after it.
    if (this.staged?.installing === true) return;
    if (snapshot.index <= this.log.snapshot.index || this.log.termAt(snapshot.index) !== snapshot.term) return;
    this.log.snapshot = snapshot;
    const upTo = this.log.compactable(this.options.retainBytes);
    if (upTo === undefined) return;
    this.log.compactTo(upTo);
    this.debts.compact = { upTo, membership: this.log.history.at(upTo.index).membership };
  }

  stop(reason: StopReason): void {
    if (this.stopped !== undefined) return;
    this.stopped = reason;
    this.turn({ to: 'follower', term: this.term, leader: undefined });
  }

  /** Hands over all outstanding debts at once, or undefined when there are none. */
  takeReady(): Ready | undefined {
    const append = this.log.takeUnhanded();
    let persist: Ready['persist'];
    if (append.length > 0 || this.hardStateChanged) {
      // Not beyond what is on disk already: a torn write may leave the commit index beside entries it was never true of.
      const hardState: HardState = { term: this.term, votedFor: this.votedFor, commit: Math.min(this.commit, this.log.durable) };
      persist = { id: this.nextPersistId++, hardState, append };
      this.persisting.push({ id: persist.id, last: this.log.last.index, term: this.term, votedFor: this.votedFor });
      this.hardStateChanged = false;
    }
    this.collectApply();
    const { debts } = this;
    const nothing =
      persist === undefined &&
      debts.install === undefined &&
      debts.compact === undefined &&
      !debts.takeSnapshot &&
      Object.values(debts).every((one) => !Array.isArray(one) || one.length === 0);
    if (nothing) return undefined;
    this.debts = noDebts();
    return { ...debts, persist };
  }

  private collectApply(): void {
    if (this.staged?.installing === true || this.stopped === 'forgot') return;
    const upTo = Math.min(this.commit, this.log.durable);
    // One batch at a time: `applied` asks for the next, so a slow store holds the memory of one batch, not of the whole log.
    if (this.handedApply !== this.applied || this.handedApply >= upTo) return;
    const entries = this.log.memory(this.handedApply + 1, upTo, this.options.applyBytesMax);
    invariant(entries !== undefined, 'entries to apply are in memory');
    this.debts.apply = [...entries];
    this.handedApply = entries[entries.length - 1]?.index ?? this.handedApply;
  }

  private noticeRemoval(after: LogIndex, upTo: LogIndex): void {
    let wasMember = isMember(this.log.history.at(after).membership, this.self);
    for (const { membership } of this.log.history.between(after, upTo)) {
      const member = isMember(membership, this.self);
      if (wasMember && !member) this.removedAt();
      wasMember = member;
    }
  }

  /** A leader stays for the message that tells the others; it stops by itself afterwards. */
  private removedAt(): void {
    if (this.leader !== this.self) this.stop('removed');
  }
}
