import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Locks } from '@incus/base/locks.js';
import {
  changeReplica,
  insertReplica,
  NO_COPY,
  type ReplicaRecord,
  setReplicaOrigin,
} from '@incus/db/repositories/replication/replicas.repository.js';
import type { ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { DiskViews } from '../../../storage/core/disk-views.port.js';
import { GuestLeases } from '../core/guest-leases.js';
import { planOn } from '../core/own-plan.js';
import { readerFor } from './guest-views.js';

/** How the rows of an instance differ from its plan. */
export interface RowChanges {
  /** Members that lack a row. */
  readonly missing: readonly number[];
  readonly unwanted: readonly ReplicaRecord[];
}

/** @param moveTarget A member that needs a copy for a move. */
export function rowChanges({ instance, targets, replicas, unknown }: ReplicationPlan, moveTarget?: number): RowChanges {
  const wanted = new Set([...targets.map(({ id }) => id), ...(moveTarget === undefined ? [] : [moveTarget])]);
  // A mistake in the key must not cost a copy, nor may the data of a lost member go before it is saved.
  const stays = (row: ReplicaRecord): boolean => wanted.has(row.nodeId) || row.state !== 'copy' || unknown !== undefined;
  if (wanted.size > 0 || replicas.some((row) => row.nodeId !== instance.nodeId && stays(row))) wanted.add(instance.nodeId);
  return {
    missing: [...wanted].filter((id) => !replicas.some(({ nodeId }) => nodeId === id)),
    unwanted: replicas.filter((row) => !stays(row)),
  };
}

/** The instance's own member creates and retires the rows of its copies, and keeps it under the lease for as long as it has any. */
@Injectable()
export class ReplicaRows {
  /** By instance: the member that it is moving to. */
  readonly moveTargets = new Map<number, number>();
  private readonly locks = new Locks();
  /**
   * By instance: this member's row when the guest was put under the lease. Each start sees to that itself while that row lasts. An
   * instance that has left and come back may have started without rows, and then has a new one.
   */
  private readonly leased = new Map<number, number>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(GuestLeases) private readonly leases: GuestLeases,
    @DiskViews private readonly disks: DiskViews,
  ) {}

  /** Call before each update: no copy may be complete before the fence would end the guest. @returns The plan with its new rows. */
  align(id: number): Promise<ReplicationPlan> {
    return this.locks.run(`${id}`, async () => {
      const before = await this.store.read((view) => planOn(view, id, this.thisMember.id));
      const { missing, unwanted } = rowChanges(before, this.moveTargets.get(id));
      const own = before.replicas.find(({ nodeId }) => nodeId === this.thisMember.id);
      const isNewOrigin = !before.isListed && before.targets.length > 0 && own?.isOrigin !== true;
      const isChanged = missing.length + unwanted.length > 0 || isNewOrigin || (own?.state === 'copy' && own.mark !== '');
      const plan = isChanged ? await this.write(id) : before;
      await this.followLease(plan);
      for (const { nodeId } of unwanted.filter((row) => row !== own))
        for (const volume of plan.volumes.filter(({ contentType }) => contentType !== 'filesystem'))
          await this.disks.forget(volume, readerFor(nodeId));
      return plan;
    });
  }

  private write(instanceId: number): Promise<ReplicationPlan> {
    const [self, since, key] = [this.thisMember.id, clock.timestamp(), randomBytes(8).toString('hex')];
    return this.store.transaction(async (tx) => {
      const plan = planOn(tx, instanceId, self);
      const { missing, unwanted } = rowChanges(plan, this.moveTargets.get(instanceId));
      for (const nodeId of missing) insertReplica(tx, { instanceId, nodeId, key, since });
      for (const row of unwanted) changeReplica(tx, row, { ...NO_COPY, instanceId: undefined });
      // A live migration has brought the instance here without using the copy.
      const outdated = plan.replicas.find(
        (row) => row.nodeId === self && row.state === 'copy' && row.mark !== '' && !unwanted.includes(row),
      );
      if (outdated !== undefined) changeReplica(tx, outdated, NO_COPY);
      if (!plan.isListed && plan.targets.length > 0) setReplicaOrigin(tx, instanceId, self);
      return planOn(tx, instanceId, self);
    });
  }

  private async followLease({ instance, replicas }: ReplicationPlan): Promise<void> {
    const own = replicas.find(({ nodeId }) => nodeId === this.thisMember.id);
    if (own !== undefined && this.leased.get(instance.id) === own.id) return;
    await this.leases.follow(instance.id);
    if (own === undefined) this.leased.delete(instance.id);
    else this.leased.set(instance.id, own.id);
  }
}
