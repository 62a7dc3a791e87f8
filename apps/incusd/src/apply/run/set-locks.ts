import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { isFinalStatus } from '@incus/api/values/envelope.js';
import {
  type AppliedSetRecord,
  deleteAppliedSet,
  findAppliedSet,
  holderOfSet,
  insertAppliedSet,
  updateAppliedSet,
} from '@incus/db/repositories/projects/applied-sets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../clock.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { StoreOf } from '../../store.port.js';

const WAIT_MS = 30 * 60_000;
const POLL_MS = 200;

type Holder = Pick<AppliedSetRecord, 'nodeId' | 'operation'>;
type Contents = Partial<Pick<AppliedSetRecord, 'written' | 'checkpoints'>>;

/** A set whose lock an operation has. The set is gone if the run has deleted its project. */
export class HeldSet {
  constructor(
    private readonly store: Store,
    public record: AppliedSetRecord,
  ) {}

  /** @throws Fault `conflict` if a different run took the lock while this member was silent */
  check(): void {
    if (this.store.readNow((view) => this.isLost(holderOfSet(view, this.record.id)))) throw lost();
  }

  async update(contents: Contents): Promise<void> {
    const record = { ...this.record, ...contents };
    await this.store.transaction(async (tx) => {
      if (this.isLost(holderOfSet(tx, record.id))) throw lost();
      updateAppliedSet(tx, record);
    });
    this.record = record;
  }

  /** A set that has nothing left is deleted. One with an unfinished update keeps its member, whose next daemon recovers it. */
  async release(): Promise<void> {
    const { id, written, checkpoints } = this.record;
    await this.store.transaction(async (tx) => {
      if (this.isLost(holderOfSet(tx, id))) return;
      if (Object.keys(written).length === 0 && (checkpoints.open ?? checkpoints.last) === undefined) deleteAppliedSet(tx, id);
      else updateAppliedSet(tx, { ...this.record, nodeId: checkpoints.open === undefined ? null : this.record.nodeId, operation: '' });
    });
  }

  private isLost(holder: Holder | undefined): boolean {
    return holder !== undefined && holder.operation !== this.record.operation;
  }
}

const lost = (): Fault => conflict('A different run has taken over, because this cluster member did not answer');

/** One run at a time for each set, in the whole cluster. A lock ends with its operation, also in a crash. */
@Injectable()
export class SetLocks {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @throws Fault `conflict` after half an hour */
  async take(project: string, set: string, operation: Operation, signal: AbortSignal): Promise<HeldSet> {
    for (const endMs = performance.now() + WAIT_MS; performance.now() < endMs; await clock.sleep(POLL_MS, signal)) {
      const seen = await this.store.read((view) => findAppliedSet(view, project, set));
      if (seen !== undefined && (await this.isHeld(seen))) {
        if (operation.render().metadata?.['apply_progress'] === undefined)
          operation.updateMetadata({ apply_progress: 'Waiting for a different run' });
        continue;
      }
      const taken = await this.store.transaction(async (tx) => {
        const found = findAppliedSet(tx, project, set) ?? insertAppliedSet(tx, project, set);
        if (found.operation !== '' && found.operation !== seen?.operation) return undefined;
        const record = { ...found, nodeId: this.thisMember.id, operation: operation.id };
        updateAppliedSet(tx, record);
        return record;
      });
      if (taken !== undefined) return new HeldSet(this.store, taken);
    }
    throw conflict('A different run of this set has not ended for half an hour. Find it with "incus operation list"');
  }

  async isHeld({ nodeId, operation: id }: Holder): Promise<boolean> {
    if (id === '') return false;
    if (nodeId === this.thisMember.id) return this.operations.has(id) && !this.operations.get(id).isFinal;
    const node = nodeId === null ? undefined : this.peers.find(nodeId);
    if (node === undefined || !this.peers.isUp(node)) return false;
    // A run outlasts a short stall.
    if (this.peers.isStalled(node)) return this.peers.silentMs(node.identity?.member ?? '') === 0;
    return this.peers.ask<OperationRecord>(node, { method: 'GET', path: `/1.0/operations/${id}` }).then(
      ({ status_code: status }) => !isFinalStatus(status),
      (error: unknown) => !(error instanceof Fault && error.kind === 'not-found'),
    );
  }
}
