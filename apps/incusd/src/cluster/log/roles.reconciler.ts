import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store } from '@incus/db/store/store.js';
import { isStalled } from '@incus/db/store/proposals.js';
import type { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { handOver } from './hand-over.js';
import type { Peers } from '../../core/member/peers.js';
import { presenceIn } from '../../core/member/presence.js';
import { successorOfWitness, voterDomainOf } from './witness-roles.js';
import { rounds } from '../../core/member/rounds.js';
import { type MemberFacts, nextChange } from './voter-choice.js';

const EVERY_MS = 500;
/** A transfer of leadership that fails holds up changes, so a witness does not repeat it at once. */
const TRANSFER_PAUSE_MS = 5_000;
/** A voter that is offline or has a full disk for longer is replaced, if another member can vote. */
const VOTER_PATIENCE_MS = 5_000;

/**
 * Runs on the leader. Keeps the configured number of voters and replaces offline voters. Each round makes one change at most;
 * the next round sees the result.
 */
export class RolesReconciler {
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.debug({ err }, 'could not rebalance database roles'),
  );
  private nextTransferMs = 0;
  /** Since when the disks of members are full, by `performance.now`. */
  private readonly fullSinceMs = new Map<string, number>();

  constructor(
    private readonly store: Store,
    private readonly peers: Pick<Peers, 'isLeaving' | 'silentMs' | 'silentWhileLeadingMs'>,
    private readonly votersMax: () => number,
    private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, EVERY_MS));
  }

  stop(): void {
    this.loop.cancel();
  }

  /**
   * Call before this member stops: passes its vote and its leadership to other members. Failures are logged; the remaining
   * members then replace this one.
   */
  async handOver(): Promise<void> {
    this.stop();
    const status = this.store.log.status();
    if (!isVoter(status, status.self) || status.members.length === 1) return;
    const mayAnswer = (id: string): boolean => this.peers.silentMs(id) < VOTER_PATIENCE_MS;
    try {
      const isReplaced = await handOver({ log: this.store.log, votersMax: this.votersMax(), facts: () => this.factsOf(), mayAnswer });
      if (isReplaced) this.log.info('another member replaced this one as a voter');
    } catch (error) {
      this.log.warn({ err: error }, 'stopping without handing over the database role');
    }
  }

  private async round(): Promise<void> {
    const status = this.store.log.status();
    this.noteFullDisks(status);
    const isStalledHere = isStalled(status, status.self);
    // The embedded log hands over by itself then.
    if (isStalledHere && status.external === undefined) return;
    if (status.role === 'leader' && (isStalledHere || this.fullSinceMs.has(status.self)) && (await this.leaveTheLead(status))) return;
    if (status.role === 'leader' && (await this.leaveToServer(status))) return;
    const change = status.role === 'leader' ? nextChange(status, this.votersMax(), this.factsOf()) : undefined;
    if (change !== undefined) await this.store.log.change(change);
  }

  private noteFullDisks(status: LogStatus): void {
    for (const { id, isFull = false } of status.members) {
      if (isFull === this.fullSinceMs.has(id)) continue;
      if (isFull) this.fullSinceMs.set(id, performance.now());
      else this.fullSinceMs.delete(id);
      if (id !== status.self) continue;
      if (isFull) this.log.error("the disk that holds this member's database is full: free some space on it");
      else this.log.info("the disk that holds this member's database has free space again");
    }
  }

  /** A leader with a full or stalled disk cannot do its work. @returns Whether a different voter can lead. */
  private async leaveTheLead(status: LogStatus): Promise<boolean> {
    const heir = status.members.find(
      (one) => one.kind === 'voter' && one.id !== status.self && one.reachable && one.isFull !== true && one.isStalled !== true,
    );
    if (heir === undefined) return false;
    await this.store.log.transferLeadership(heir.id);
    this.log.info({ heir: heir.id }, 'disk full or stalled: leadership moved to another member');
    return true;
  }

  /** A witness leads only while no server can. @returns Whether it has taken a step to hand on. */
  private async leaveToServer(status: LogStatus): Promise<boolean> {
    const nodes = nodesNow(this.store);
    if (!nodes.some((node) => node.identity?.member === status.self && isWitness(node))) return false;
    const isServing = (id: string): boolean => presenceIn(status.members.find((one) => one.id === id)?.note)?.phase === 'serving';
    const servers = nodes.flatMap((node) => (isWitness(node) || node.state === 'pending' ? [] : (node.identity?.member ?? [])));
    const successor = successorOfWitness(status, this.factsOf(), new Set(servers.filter(isServing)));
    if (successor === undefined || performance.now() < this.nextTransferMs) return false;
    if (successor.isVoter) {
      this.nextTransferMs = performance.now() + TRANSFER_PAUSE_MS;
      await this.store.log.transferLeadership(successor.id);
      this.log.info({ heir: successor.id }, 'this witness hands its leadership to a server');
    } else {
      await this.store.log.change({ kind: 'promote', member: successor.id });
    }
    return true;
  }

  private fullMs(id: string): number {
    const sinceMs = this.fullSinceMs.get(id);
    return sinceMs === undefined ? 0 : performance.now() - sinceMs;
  }

  private factsOf(): MemberFacts {
    const domains = new Map(nodesNow(this.store).map((node) => [node.identity?.member, voterDomainOf(node)]));
    // A log member without a database row has no failure domain to share.
    return {
      isGone: (id) => this.peers.silentWhileLeadingMs(id) > VOTER_PATIENCE_MS || this.fullMs(id) > VOTER_PATIENCE_MS,
      isLeaving: (id) => this.peers.isLeaving(id) || this.fullSinceMs.has(id) || isStalled(this.store.log.status(), id),
      domainOf: (id) => domains.get(id) ?? id,
    };
  }
}

const isVoter = (status: LogStatus, id: string): boolean => status.members.some((member) => member.id === id && member.kind === 'voter');
