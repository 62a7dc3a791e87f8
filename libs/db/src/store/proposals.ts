import { Fault, ON_THIS_HOST } from '@incus/base/fault.js';
import type { LogStatus, ProposalFate, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { tooLarge } from './write-set.js';

/** What the replicas say of it; `forgotten`: it is so old that they cannot tell whether they had judged it before. */
export type Fate = 'certified' | 'conflict' | 'forgotten';

interface Proposal {
  readonly settle: (fate: Fate) => void;
  /** Ends the wait for the proposal to come by, so that it is made again. */
  again: () => void;
  /** Whether it may have come by unseen, in the part of the log that a snapshot stood for. */
  hasMissedSome: boolean;
}

export interface Patience {
  /** So long after its call a transaction begins no further attempt without a majority, whatever it waited for until then. */
  readonly totalMs: number;
  /**
   * How much longer a proposal may take while a majority is there, which only has to elect a leader: on a busy machine that
   * takes a while.
   */
  readonly electionMs: number;
  /** How long an accepted proposal may take to come by before it is made once more. */
  readonly repeatMs: number;
  /** Between attempts that were refused. */
  readonly pauseMs: number;
  /** How long a new schema waits for members that are away, which may only be restarted, and for a majority. */
  readonly returnMs: number;
}

/** Callers are told within five seconds that there is no majority: the last attempt takes the log up to one. */
export const PATIENCE: Patience = { totalMs: 3800, electionMs: 10_000, repeatMs: 1000, pauseMs: 50, returnMs: 30_000 };

/** Each such part of a command takes one `repeatMs`. Copies of a large one would fill a slow log faster than it is applied. */
const REPEATED_BYTES = 128 * 1024;

/**
 * Own write-sets on their way through the log. What is proposed may be lost, and may come by twice; it is repeated until
 * it comes by, because the replicas recognize it (client sessions, Raft thesis §6.3).
 */
export class Proposals {
  private readonly open = new Map<string, Proposal>();
  /** When a majority was there last, as far as anybody looked. */
  private majorityAtMs = Number.NEGATIVE_INFINITY;
  /** See `Store.acceptWhileFull`. */
  acceptsWhileFull = false;

  constructor(
    private readonly log: () => ReplicatedLog,
    private readonly patience: Patience,
    private readonly nameOf: (member: string) => string,
  ) {}

  /** It came by, or is known to have. */
  came(id: string, fate: Fate): void {
    this.open.get(id)?.settle(fate);
  }

  /** A snapshot took the place of commands. @returns The ids that may have been among them. */
  missedSome(): string[] {
    for (const proposal of this.open.values()) proposal.hasMissedSome = true;
    return [...this.open.keys()];
  }

  /** Another leader: what the old one had accepted may be gone. */
  repeatAll(): void {
    for (const proposal of this.open.values()) proposal.again();
  }

  /**
   * Waits until a transaction may propose: without end while others are only before it, but not without a majority.
   * @param calledMs As for {@link carry}.
   * @throws Fault `unavailable`
   */
  async awaitLock(granted: Promise<void>, calledMs: number): Promise<void> {
    const its = granted.then(() => true);
    for (let isIts = false; ;) {
      const leftMs = this.endOf(calledMs, Number.POSITIVE_INFINITY) - performance.now();
      if (leftMs <= 0) throw this.givenUp(false);
      if (isIts) return;
      isIts = (await earliest([its], Math.min(leftMs, this.patience.repeatMs))) ?? false;
    }
  }

  /**
   * @param calledMs When the transaction was called, by the monotonic clock.
   * @throws Fault `unavailable` when it certainly took no effect, `unknown-outcome` when it still may, `invalid` when it
   * is too large.
   */
  async carry(id: string, command: Uint8Array, calledMs: number): Promise<'certified' | 'conflict'> {
    let fate: Fate | undefined;
    let cameBy = (): void => {};
    const arrival = new Promise<void>((resolve) => (cameBy = resolve));
    const proposal: Proposal = {
      settle: (given) => {
        fate = given;
        cameBy();
      },
      again: () => {},
      hasMissedSome: false,
    };
    this.open.set(id, proposal);
    // Read through a function: the type checker does not see that `settle` runs meanwhile.
    const settled = (): Fate | undefined => fate;
    const latestMs = performance.now() + this.patience.totalMs + this.patience.electionMs;
    let isMaybeInLog = false;
    try {
      for (;;) {
        const endMs = this.endOf(calledMs, latestMs);
        if (performance.now() >= endMs || (!isMaybeInLog && this.hasNoRoom)) throw this.givenUp(isMaybeInLog);
        const answer = await this.propose(command);
        if (settled() !== undefined) break;
        if (answer === 'too-large') throw tooLarge();
        if (answer !== 'refused') isMaybeInLog = true;
        const waitMs = answer === 'accepted' ? this.patience.repeatMs * Math.ceil(command.length / REPEATED_BYTES) : this.patience.pauseMs;
        const again = new Promise<void>((resolve) => (proposal.again = resolve));
        // A timer can end a little early, which must not cause one more copy of a large command.
        await earliest([arrival, again], Math.min(waitMs, endMs - performance.now() + (command.length > REPEATED_BYTES ? 2 : 0)));
        if (settled() !== undefined) break;
      }
      const came = settled();
      // What was seen from its beginning to its end, and was not judged meanwhile, was not judged at all.
      if (came === 'forgotten' && proposal.hasMissedSome) throw this.givenUp(true);
      return came === 'certified' ? came : 'conflict';
    } finally {
      this.open.delete(id);
    }
  }

  /**
   * When a transaction is given up, as things are now. Who has waited for long, because many change one row, is not to fail
   * by a moment's silence: without a majority it has half of the time that others have.
   * @param latestMs While a majority is there.
   */
  private endOf(calledMs: number, latestMs: number): number {
    const { totalMs } = this.patience;
    if (canAgree(this.log().status(), this.acceptsWhileFull)) {
      this.majorityAtMs = performance.now();
      return latestMs;
    }
    return Math.max(calledMs + totalMs, this.majorityAtMs + totalMs / 2);
  }

  /** It could be proposed, but not applied here, so the caller would wait in vain. */
  private get hasNoRoom(): boolean {
    const status = this.log().status();
    return !this.acceptsWhileFull && isFull(status, status.self);
  }

  private async propose(command: Uint8Array): Promise<ProposalFate> {
    try {
      return await this.log().propose(command);
    } catch (cause) {
      // The log is gone, and what it did last cannot be asked any more.
      throw new Fault('unknown-outcome', 'It is not known whether the change took effect: the cluster log is closed', {}, { cause });
    }
  }

  private givenUp(isMaybeInLog: boolean): Fault {
    const status = this.log().status();
    const why = whyUnavailable(status, this.nameOf);
    return isMaybeInLog
      ? new Fault('unknown-outcome', `It is not known whether the change took effect: ${why}`, detailOf(status))
      : new Fault('unavailable', `The cluster cannot make changes now: ${why}`, detailOf(status));
  }
}

/** What the first of them resolves to. Undefined: none did in time. */
async function earliest<T>(promises: readonly Promise<T>[], ms: number): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => (timer = setTimeout(() => resolve(undefined), Math.max(0, ms))));
  try {
    return await Promise.race([...promises, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** Whether those who are there can agree, if only they have a leader. */
export function hasMajority(status: LogStatus): boolean {
  if (status.external !== undefined) return status.role !== 'stopped' && status.external.problem === undefined;
  const voters = status.members.filter((member) => member.kind === 'voter');
  const here = voters.filter((member) => member.reachable || member.id === status.self);
  return status.role !== 'stopped' && here.length > voters.length / 2;
}

/** Whether waiting for a leader can help: not where too many are missing, and not on a member that has no room for what they agree on. */
export const canAgree = (status: LogStatus, isRoomMade = false): boolean =>
  hasMajority(status) && (isRoomMade || !isFull(status, status.self));

export const isFull = (status: LogStatus, id: string): boolean =>
  status.members.some((member) => member.id === id && member.isFull === true);

/** It sends heartbeats, and they say that its disk does not answer. */
export const isStalled = (status: LogStatus, id: string): boolean =>
  status.members.some((member) => member.id === id && member.reachable && member.isStalled === true);

/** Detail of a Fault from {@link whyUnavailable}. It makes the reply name this member when its disk is full. */
export const detailOf = (status: LogStatus): Fault['detail'] => (isFull(status, status.self) ? ON_THIS_HOST : {});

/** In an operator's words: who is missing, or has no room. */
export function whyUnavailable(status: LogStatus, nameOf: (member: string) => string): string {
  if (status.role === 'stopped') return 'this member is not part of the cluster any more';
  if (isFull(status, status.self))
    return "the disk that holds this member's database is full. Stop the instance that fills it, then delete what you can spare";
  if (isStalled(status, status.self)) return `the system disk of ${nameOf(status.self)} does not answer`;
  if (status.external !== undefined) return status.external.problem ?? 'the cluster log did not answer in time';
  const voters = status.members.filter((member) => member.kind === 'voter');
  const full = voters.filter((member) => member.isFull === true).map((member) => nameOf(member.id));
  if (full.length > 0 && hasMajority(status)) return `the disk that holds the database is full on ${full.join(', ')}`;
  const stalled = voters.filter(({ id }) => isStalled(status, id)).map(({ id }) => nameOf(id));
  if (stalled.length > 0 && hasMajority(status)) return `the system disk does not answer on ${stalled.join(', ')}`;
  const missing = voters.filter((member) => !member.reachable).map((member) => nameOf(member.id));
  if (missing.length === 0)
    return status.leader === undefined ? 'no leader is elected yet' : 'the database is too busy, or its disk is too slow';
  const counts = `${voters.length - missing.length} of ${voters.length} database members are reachable, missing: ${missing.join(', ')}`;
  const hearsLeader = status.members.some(({ id, reachable }) => id === status.leader && reachable);
  return hasMajority(status) && !hearsLeader ? `${counts}. This member reaches no leader: if that lasts, ask a different one` : counts;
}
