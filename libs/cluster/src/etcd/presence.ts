import { randomInt } from 'node:crypto';
import { Fault } from '@incus/base/fault.js';
import type { LogMemberId } from '../ports/replicated-log.js';
import { changed } from '../raft/membership.js';
import { memberId } from '../raft/types.js';
import { isRefusal, putJson } from './etcd-api.js';
import type { Session } from './session.js';
import { CALL_MS, type EtcdTuning } from './tuning.js';

/** The lease of a crashed process expires well within this many lifetimes. */
const TWIN_LEASES = 4;

/** This member's lease, and the keys that end with it: its presence, and the leadership. */
export class Presence {
  note: string | undefined;
  isFull = false;
  isStalled = false;
  /** etcd has refused a write because of its quota. Writing the presence again tests whether that is over. */
  isOverQuota = false;
  private lease = 0;
  private leaseMs: number;
  /** Counted from when the last renewal was sent, so it ends before etcd lets the lease expire. */
  private validUntilMs = 0;
  private twin: { readonly session: Session; readonly sinceMs: number } | undefined;

  constructor(
    private readonly self: LogMemberId,
    private readonly tuning: EtcdTuning,
  ) {
    this.leaseMs = tuning.leaseSeconds * 1000;
  }

  leads(session: Session): boolean {
    return session.get(session.keys.leader)?.lease === this.lease && performance.now() < this.validUntilMs;
  }

  /** A different process is present as this member: a copy of this server, or a predecessor that has crashed a moment ago. */
  hasTwin(session: Session): boolean {
    return (session.get(session.keys.presence(this.self))?.lease ?? this.lease) !== this.lease;
  }

  async renew({ etcd }: Session): Promise<void> {
    const { lease } = this;
    if (lease === 0) return;
    const sentMs = performance.now();
    const seconds = await etcd.keepAlive(lease, this.tuning.answerMs);
    if (lease === this.lease) this.hold(seconds > 0 ? lease : 0, sentMs, seconds);
  }

  /** Writes what is missing in etcd. @throws Fault `precondition` if a copy of this member keeps running */
  async reconcile(session: Session): Promise<void> {
    if (this.hasTwin(session)) return this.awaitTwin(session);
    this.twin = undefined;
    try {
      await this.publish(session);
      await this.campaign(session);
    } catch (error) {
      if (isRefusal(error, 'no-space')) this.isOverQuota = true;
      else if (isRefusal(error, 'no-lease')) this.hold(0, 0, 0);
      else throw error;
    }
  }

  /** The others then see at once that this member has gone, and elect a new leader. */
  async release({ etcd }: Session, timeoutMs: number): Promise<void> {
    const { lease } = this;
    this.hold(0, 0, 0);
    if (lease !== 0) await etcd.revoke(lease, timeoutMs);
  }

  isPublished(session: Session): boolean {
    return session.get(session.keys.presence(this.self))?.value.toString() === JSON.stringify(this.record());
  }

  private record(): object {
    return { note: this.note, isFull: this.isFull, isStalled: this.isStalled };
  }

  private async publish(session: Session): Promise<void> {
    if (this.lease === 0) {
      const [lease, sentMs] = [randomInt(1, 2 ** 48), performance.now()];
      this.hold(lease, sentMs, await session.etcd.grant(lease, this.tuning.leaseSeconds, CALL_MS));
    }
    if (this.isPublished(session) && !this.isOverQuota) return;
    const key = session.keys.presence(this.self);
    const revision = await session.etcd.txn([session.isUnchanged(key)], [putJson(key, this.record(), this.lease)], CALL_MS);
    if (revision === undefined) return;
    this.isOverQuota = false;
    await session.hasSeen(revision);
  }

  /** Voters have the first claim. If none is present, a learner makes itself a voter: etcd needs no majority of members. */
  private async campaign(session: Session): Promise<void> {
    const { keys, membership } = session;
    if (session.get(keys.leader) !== undefined || session.get(keys.presence(this.self))?.lease !== this.lease) return;
    const promoted = changed(membership, { kind: 'promote', member: memberId(this.self) });
    const isVoter = promoted === 'already-so';
    if (!isVoter && (typeof promoted === 'string' || membership.voters.some((id) => session.get(keys.presence(id)) !== undefined))) return;
    const revision = await session.etcd.txn(
      [session.isUnchanged(keys.leader), session.isUnchanged(keys.members)],
      [putJson(keys.leader, this.self, this.lease), ...(isVoter ? [] : [putJson(keys.members, promoted)])],
      CALL_MS,
    );
    if (revision !== undefined) await session.hasSeen(revision);
  }

  private awaitTwin(session: Session): void {
    if (this.twin?.session !== session) this.twin = { session, sinceMs: performance.now() };
    if (performance.now() - this.twin.sinceMs < TWIN_LEASES * this.leaseMs) return;
    throw new Fault('precondition', 'A different server is connected to etcd as this cluster member. Stop one of the two copies');
  }

  private hold(lease: number, sentMs: number, seconds: number): void {
    this.lease = lease;
    this.validUntilMs = lease === 0 ? 0 : sentMs + seconds * 1000;
    if (seconds > 0) this.leaseMs = seconds * 1000;
  }
}
