import { Injectable } from '@nestjs/common';
import { deleteNode, findNodeOfMember, type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { rounds } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { changeLog } from '../log/log-changes.js';

/** Deadline for one membership change, including those queued before it. */
export const MEMBERSHIP_MS = 30_000;
const SWEEP_MS = 1_000;
/**
 * A joining server that is silent for this long has failed. The time is generous: a new attempt under the same name replaces it anyway, and
 * an overloaded server joins slowly.
 */
const SILENCE_MS = 120_000;

/** On the leader: removes servers that failed during their join. */
@Injectable()
export class FailedJoinSweeper {
  private readonly loop = new Loop(
    () => this.sweep(),
    (err) => this.log.debug({ err }, 'could not clean up failed join'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, SWEEP_MS));
  }

  stop(): void {
    this.loop.cancel();
  }

  private async sweep(): Promise<void> {
    for (const member of this.silent()) {
      const node = nodesNow(this.store).find((one) => one.identity?.member === member);
      this.log.warn({ name: node?.name, member }, 'removed a server that stopped during its join');
      if (node !== undefined) await cancelJoin(this.store, node);
      else await changeLog(this.store.log, { kind: 'remove', member }, AbortSignal.timeout(MEMBERSHIP_MS));
    }
  }

  /** Joining servers, and log members without a row, that have been silent for too long. */
  private silent(): string[] {
    const status = this.store.log.status();
    if (status.role !== 'leader' || !this.thisMember.isClustered) return [];
    const nodes = new Map(nodesNow(this.store).map((node) => [node.identity?.member, node]));
    const joining = [...nodes.values()].flatMap(({ state, identity }) =>
      state === 'pending' && identity !== undefined ? [identity.member] : [],
    );
    const unknown = status.members.filter((one) => one.kind === 'learner' && !nodes.has(one.id)).map((one) => one.id);
    return [...joining, ...unknown].filter((member) => this.peers.silentWhileLeadingMs(member) > SILENCE_MS);
  }
}

/** @returns False if the server has become a member. */
export async function cancelJoin(store: Store, { id, identity }: NodeRecord): Promise<boolean> {
  const member = identity?.member ?? '';
  const isPending = await store.transaction(async (tx) => {
    const now = findNodeOfMember(tx, member);
    if (now !== undefined && now.state !== 'pending') return false;
    deleteNode(tx, id);
    return true;
  });
  if (isPending) await changeLog(store.log, { kind: 'remove', member }, AbortSignal.timeout(MEMBERSHIP_MS));
  return isPending;
}
