import { Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { type HeldObject, isSet, type WorkflowRecord } from '@incus/db/repositories/workflows/workflow-record.js';
import { deleteWorkflow, findWorkflowOf, hasSameHolder } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';

const WAIT_MS = 30 * 60_000;
/** The death of a member changes no row. */
export const LIVENESS_MS = 1_000;

export interface Claim {
  readonly objects: (tx: Tx) => readonly HeldObject[];
  readonly signal?: AbortSignal;
  readonly onWait?: () => void;
}

/** One workflow at a time for each object, in the whole cluster. */
@Injectable()
export class ObjectHolds {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * Runs `write` when no workflow has the objects. One that is not active is deleted: a new command goes before a late recovery.
   * @throws Fault `conflict` after half an hour
   */
  async take<T>(claim: Claim, write: (tx: Tx, objects: readonly HeldObject[], replaced: WorkflowRecord | undefined) => T): Promise<T> {
    const deadlineMs = performance.now() + WAIT_MS;
    let inactive: WorkflowRecord | undefined;
    for (;;) {
      const outcome = await this.store.transaction(async (tx) => {
        const objects = claim.objects(tx);
        const replaced = inactive !== undefined && hasSameHolder(tx, inactive) ? inactive : undefined;
        if (replaced?.objects.some(isSet) === true && !objects.some(isSet))
          throw conflict('Nothing was changed. Its stack is interrupted: wait for the recovery, or run "incus stack stop"');
        if (replaced !== undefined) deleteWorkflow(tx, replaced.id);
        const [other] = objects.flatMap((object) => findWorkflowOf(tx, object) ?? []);
        return other === undefined ? { written: write(tx, objects, replaced) } : { other };
      });
      if (outcome.other === undefined) return outcome.written;
      inactive = this.isActive(outcome.other) ? undefined : outcome.other;
      if (inactive !== undefined) continue;
      if (performance.now() > deadlineMs)
        throw conflict('A different run has not ended for half an hour. Find it with "incus operation list"');
      claim.onWait?.();
      await this.untilReleased(outcome.other);
      claim.signal?.throwIfAborted();
    }
  }

  /** It runs, or its member is about to recover it. */
  isActive(workflow: WorkflowRecord): boolean {
    return workflow.operation !== '' && this.isLive(workflow.nodeId);
  }

  /** A workflow outlasts a short stall of its member's disk. */
  isLive(nodeId: number | null): boolean {
    if (nodeId === this.thisMember.id) return true;
    const node = nodeId === null ? undefined : this.peers.find(nodeId);
    if (node === undefined || !this.peers.isUp(node)) return false;
    return !this.peers.isStalled(node) || this.peers.silentMs(node.identity?.member ?? '') === 0;
  }

  private async untilReleased(workflow: WorkflowRecord): Promise<void> {
    let unwatch = (): void => undefined;
    const released = new Promise<void>((resolve) => {
      const look = (): void => void (this.store.readNow((view) => hasSameHolder(view, workflow)) || resolve());
      unwatch = this.store.watch(look, { onGap: look });
      look();
    });
    await within(LIVENESS_MS, released).finally(unwatch);
  }
}
