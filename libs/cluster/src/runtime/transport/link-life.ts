import { REST } from './ping.js';
import type { TransportLimits } from './transport-options.js';

/**
 * - `heard`: the leader hears the peer.
 * - `missed`: the leader does not hear it.
 * - `unknown`: no leader is heard.
 * - `own`: one end of the link is the leader.
 */
export type LeaderReport = 'heard' | 'missed' | 'unknown' | 'own';

/** `late`: it can wait for a message to go with, until the next round. */
export type PingNeed = 'none' | 'late' | 'now';

/**
 * The signs of life on one link: when the peer was heard, and when it needs a ping. All times are those of `performance.now()`.
 *
 * A link rests while both ends have offered that in their last pings. It then carries no regular pings, and the peer counts as heard.
 * An end offers it only while the leader hears the other end, and its own pings are answered.
 */
export class LinkLife {
  /** Anything from the peer. */
  private heardAt: number | undefined;
  /** A sign that the peer receives what this member sends. */
  listenerHeardAt = 0;
  /** A batch of messages or a ping from the peer. */
  batchAt = 0;
  private pingSentAt = 0;
  private unansweredSince: number | undefined;
  private isOffered = false;
  private peerRest: number = REST.unknown;

  constructor(private readonly limits: Pick<TransportLimits, 'pingMs' | 'silentMs'>) {}

  get isResting(): boolean {
    return this.isOffered && this.peerRest === REST.offered;
  }

  /** False until the peer's first ping on a connection. */
  get peerCanRest(): boolean {
    return this.peerRest !== REST.unknown;
  }

  /** For this member's pings. */
  get rest(): number {
    return this.isOffered ? REST.offered : REST.awake;
  }

  lastHeardMs(now: number): number | undefined {
    if (this.isResting) return 0;
    return this.heardAt === undefined ? undefined : now - this.heardAt;
  }

  heard(now: number): void {
    this.heardAt = now;
  }

  listenerHeard(now: number): void {
    this.listenerHeardAt = now;
    this.unansweredSince = undefined;
  }

  pingSent(now: number): void {
    this.pingSentAt = now;
    this.unansweredSince ??= now;
  }

  sincePingMs(now: number): number {
    return now - this.pingSentAt;
  }

  /** @param rest From the peer's ping; `unknown` when the connection that brings them has ended. */
  peerSaid(rest: number, now: number): void {
    if (rest !== REST.offered) this.wake(now, 2);
    this.peerRest = rest;
  }

  /** @returns Whether the offer has changed, which the peer must learn at once. */
  reconsider(report: LeaderReport, now: number): boolean {
    const { pingMs, silentMs } = this.limits;
    const isOverdue = now - (this.unansweredSince ?? now) > pingMs;
    const isOffered = report === 'heard' && this.peerCanRest && !isOverdue && (this.lastHeardMs(now) ?? silentMs) < silentMs;
    if (isOffered === this.isOffered) return false;
    if (!isOffered) this.wake(now, isOverdue || report === 'missed' ? 1 : 2);
    this.isOffered = isOffered;
    return true;
  }

  /** For a link on which the peer knows this member's current state. @param restMs Pause between two pings of a resting link. */
  need(report: LeaderReport, now: number, restMs: number): PingNeed {
    if (this.isResting) return now - this.pingSentAt < restMs ? 'none' : 'now';
    if (report !== 'own' || !this.peerCanRest) return 'late';
    // Heartbeats and their replies show both ends that the link works.
    return now - this.listenerHeardAt < 2 * this.limits.pingMs ? 'none' : 'now';
  }

  /** Silence during the rest says nothing: the peer has so many rounds to answer before it counts as silent. */
  private wake(now: number, rounds: number): void {
    if (!this.isResting) return;
    const { pingMs, silentMs } = this.limits;
    this.heardAt = Math.max(this.heardAt ?? 0, now - Math.max(0, silentMs - rounds * pingMs));
    this.listenerHeardAt = now;
    this.batchAt = now;
  }
}
