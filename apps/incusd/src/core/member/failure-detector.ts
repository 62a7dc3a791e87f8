import type { LogMemberId, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { DEFAULT_TRANSPORT_LIMITS } from '@incus/cluster/runtime/transport/transport-options.js';
import { isStalled } from '@incus/db/store/proposals.js';
import { until } from '../deadline.js';
import { everyRound } from './rounds.js';
import { isPaused, type Presence, presenceIn } from './presence.js';
import { CutLinks } from './cut-links.js';

/** Pause between two rounds. */
export const ROUND_MS = 250;

/**
 * For requests to other members. With the 1.5 s that the log needs to notice, a member is given up after five seconds: one that
 * hesitates for less breaks no session. A request to a member that is silent already gets a second, because it may just be back.
 */
const REQUEST_PATIENCE: Patience = { silentMs: 3_500, waitedMs: 1_000 };

/** Requests wait this long for a member that restarts, and as long again while it starts. */
const PAUSE_PATIENCE_MS = 15_000;
const PAUSE_LOOK_MS = 10;

/** Work that has begun on a member outlasts a stall of its disk for this long. After that the member counts as silent. */
const STALL_GRACE_MS = 15_000;

/** The cause of the Fault for a member whose disk is stalled. */
export class DiskStalled extends Error {
  constructor() {
    super('its system disk does not answer');
  }
}

/** When to give up waiting for a member: both times have to be over. */
export interface Patience {
  readonly silentMs: number;
  /** Since the wait began. */
  readonly waitedMs: number;
}

/** A request or connection to another member. */
export interface Pending {
  destroy(error: Error): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** What a client of another member's API knows about that member. */
export interface Liveness {
  readonly isSilent: () => boolean;
  readonly isStalled: () => boolean;
  /** See {@link FailureDetector.isExpected}. */
  readonly isExpected: () => boolean;
  /** Resolves when the member serves, or is no longer expected. */
  readonly whenBack: () => Promise<void>;
  /** Ends a request when the member is given up. Until then it may take any time. */
  readonly endWith: (pending: Pending) => void;
  /** As `endWith`, for a session such as a console. It needs no disk, so it outlasts a stall. */
  readonly endWithSilence: (pending: Pending) => void;
}

/** A member that has said that it starts or restarts. */
interface Pause {
  /** A daemon that crashes at each start stays in one pause. */
  readonly phase: string | undefined;
  /** When that was first seen, by `performance.now`. */
  readonly sinceMs: number;
  /** Its API's port accepted the last probe. */
  isOpen: boolean;
  isProbing: boolean;
}

interface Wait {
  readonly patience: Patience;
  readonly giveUp: () => void;
  waitedMs: number;
}

/**
 * The daemon's only clock for the silence of other members; whoever gives up on one asks here, each with a patience of its own.
 * Silence begins when the cluster's log reports a member as unreachable, 1.5 s after its last heartbeat. How long a request takes
 * says nothing: members that stopped, lost power or were cut off close no connection.
 */
export class FailureDetector {
  readonly links = new CutLinks();
  /** Members that leave for good stay here: they are few. */
  private readonly silent = new Map<LogMemberId, number>();
  private readonly stalled = new Map<LogMemberId, number>();
  private readonly waits = new Map<LogMemberId, Set<Wait>>();
  private readonly paused = new Map<LogMemberId, Pause>();
  private leadingMs = 0;
  private healthyLeadingMs = 0;
  private endRounds = (): void => undefined;

  /**
   * @param status Read again each time, because a join replaces the log.
   * @param isPortOpen Whether the member's host accepts connections to the API.
   */
  constructor(
    private readonly status: () => LogStatus,
    private readonly isPortOpen: (member: LogMemberId) => Promise<boolean> = async () => false,
  ) {}

  start(store: Parameters<typeof everyRound>[0]): void {
    let lastMs = performance.now();
    this.endRounds = everyRound(store, ROUND_MS, () => {
      const nowMs = performance.now();
      // While this process was suspended it could hear nobody: that is not the others' silence.
      this.round(Math.min(nowMs - lastMs, 2 * ROUND_MS));
      lastMs = nowMs;
    });
  }

  stop(): void {
    this.endRounds();
  }

  /** @param passedMs Since the last round. */
  round(passedMs = ROUND_MS): void {
    const status = this.status();
    const { role, members } = status;
    this.links.round(status, passedMs);
    this.leadingMs = role === 'leader' ? this.leadingMs + passedMs : 0;
    this.healthyLeadingMs = role === 'leader' && !isStalled(status, status.self) ? this.healthyLeadingMs + passedMs : 0;
    for (const { id, reachable, note } of members) {
      if (isStalled(status, id)) this.stalled.set(id, (this.stalled.get(id) ?? 0) + passedMs);
      else this.stalled.delete(id);
      const paused = this.pauseOf(id, presenceIn(note));
      if (paused !== undefined && !reachable) void this.probe(id, paused);
      if (reachable) this.silent.delete(id);
      else if (!this.silent.has(id)) this.silent.set(id, 0);
    }
    for (const [id, ms] of this.silent) this.silent.set(id, ms + passedMs);
    for (const [member, waits] of this.waits) {
      const silentMs = waits.size === 0 ? 0 : this.silentMs(member);
      for (const wait of waits) {
        wait.waitedMs += passedMs;
        if (silentMs >= wait.patience.silentMs && wait.waitedMs >= wait.patience.waitedMs) wait.giveUp();
      }
    }
  }

  /** @returns Undefined for a member that is not in the log, such as one that was just removed. */
  isHeard(member: LogMemberId): boolean | undefined {
    return this.status().members.find(({ id }) => id === member)?.reachable;
  }

  /** It is heard, and says that the disk of its database does not answer. */
  isStalled(member: LogMemberId): boolean {
    return isStalled(this.status(), member);
  }

  /** Since the member reported the stall. 0 without one. */
  stalledMs(member: LogMemberId): number {
    return this.stalled.has(member) && this.isStalled(member) ? (this.stalled.get(member) ?? 0) : 0;
  }

  /** Only while this member leads with a disk that answers: before that, the stalled one could not ask it for a lease. */
  stalledWhileLeadingMs(member: LogMemberId): number {
    return Math.min(this.stalledMs(member), this.healthyLeadingMs);
  }

  /** What the member last said about itself. */
  presenceOf(member: LogMemberId): Presence | undefined {
    return presenceIn(this.status().members.find(({ id }) => id === member)?.note);
  }

  /**
   * The member restarts, and requests wait for it. A daemon that was stopped for good has said the same, so silence is accepted only
   * for a short time, unless the service manager keeps the member's port open.
   */
  isExpected(member: LogMemberId): boolean {
    const paused = this.pauseOf(member, this.presenceOf(member));
    return paused !== undefined && !isOverdue(paused) && (paused.isOpen || this.silentMs(member) < REQUEST_PATIENCE.silentMs);
  }

  private async whenBack(member: LogMemberId): Promise<void> {
    // Members that start together would wait for each other.
    if (this.presenceOf(this.status().self)?.phase === 'starting') return;
    await until(() => !this.isExpected(member), 2 * PAUSE_PATIENCE_MS, PAUSE_LOOK_MS);
  }

  /** @returns Undefined unless the member starts or restarts. */
  private pauseOf(member: LogMemberId, presence: Presence | undefined): Pause | undefined {
    if (!isPaused(presence)) return void this.paused.delete(member);
    const phase = presence?.phase;
    if (this.paused.get(member)?.phase !== phase)
      this.paused.set(member, { phase, sinceMs: performance.now(), isOpen: false, isProbing: false });
    return this.paused.get(member);
  }

  private async probe(member: LogMemberId, paused: Pause): Promise<void> {
    if (paused.isProbing || isOverdue(paused)) return;
    paused.isProbing = true;
    paused.isOpen = await this.isPortOpen(member);
    paused.isProbing = false;
  }

  /** 0 while the member is heard, unless it has been stalled for long. For a member that is not in the log: since the first question. */
  silentMs(member: LogMemberId): number {
    const isHeard = this.isHeard(member);
    if (isHeard === true) return Math.max(0, this.stalledMs(member) - STALL_GRACE_MS);
    const silentMs = this.silent.get(member) ?? 0;
    if (isHeard === undefined) this.silent.set(member, silentMs);
    return silentMs;
  }

  /**
   * Only the silence during this member's own leadership: after a start nobody has been heard yet, and a new leader must not take
   * votes or instances away because of that.
   */
  silentWhileLeadingMs(member: LogMemberId): number {
    return Math.min(this.silentMs(member), this.leadingMs);
  }

  /** Since the last heartbeat, as operators are told. 0 while the member is heard. */
  sinceHeartbeatMs(member: LogMemberId): number {
    return this.isHeard(member) === true ? 0 : this.silentMs(member) + DEFAULT_TRANSPORT_LIMITS.silentMs;
  }

  /** @param giveUp Called in each round in which the patience is over. @returns What ends the wait. */
  wait(member: LogMemberId, patience: Patience, giveUp: () => void): () => void {
    const waits = this.waits.get(member) ?? new Set<Wait>();
    this.waits.set(member, waits);
    const wait: Wait = { patience, giveUp, waitedMs: 0 };
    waits.add(wait);
    return () => void waits.delete(wait);
  }

  livenessOf(member: LogMemberId): Liveness {
    return {
      isSilent: () => this.isHeard(member) === false,
      isExpected: () => this.isExpected(member),
      whenBack: () => this.whenBack(member),
      isStalled: () => this.isStalled(member),
      endWith: (pending) => this.endWith(member, pending, { outlastsStall: false }),
      endWithSilence: (pending) => this.endWith(member, pending, { outlastsStall: true }),
    };
  }

  private endWith(member: LogMemberId, pending: Pending, { outlastsStall }: { readonly outlastsStall: boolean }): void {
    const end = this.wait(member, REQUEST_PATIENCE, () => {
      // A member that was removed cleans up and answers, although the log does not listen to it.
      if (this.isHeard(member) === false && !this.isExpected(member)) pending.destroy(new Error('the member does not respond'));
      else if (!outlastsStall && this.isStalled(member)) pending.destroy(new DiskStalled());
    });
    pending.once('close', end);
  }
}

const isOverdue = ({ sinceMs }: Pause): boolean => performance.now() - sinceMs > PAUSE_PATIENCE_MS;
