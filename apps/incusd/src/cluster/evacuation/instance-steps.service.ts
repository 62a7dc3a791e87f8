import { Inject, Injectable } from '@nestjs/common';
import { Fault, notFound } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import { coded } from '@incus/base/standard-refusal.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { EvacuationStep, MovedGroup } from '@incus/scheduler/evacuation.js';
import type { Caller } from '../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { InstanceMover } from '../../instances/core/instance-move.port.js';
import { MaintenancePower } from '../../instances/lifecycle/maintenance-power.service.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { StoreOf } from '../../core/store.port.js';

/** What the evacuation of a member does to single instances, on the member that has them. Every step may be repeated. */
@Injectable()
export class InstanceSteps {
  /** Set by replication. */
  moveGroup: (caller: Caller | undefined, group: MovedGroup, target: NodeRecord, signal: AbortSignal) => Promise<void> = () =>
    Promise.reject(new Error('Replication is not set up'));

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @InstanceMover private readonly mover: InstanceMover,
  ) {}

  /** @throws Fault */
  async carryOut(caller: Caller | undefined, id: number, step: EvacuationStep, signal: AbortSignal): Promise<void> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    if (step.kind === 'move' && instance.location === step.to) return;
    if (instance.nodeId !== this.thisMember.id)
      throw new Fault('unavailable', `Instance ${JSON.stringify(instance.name)} has moved to another member`);
    switch (step.kind) {
      case 'stop':
        return this.power.stopToMove(caller, instance, step.graceMs);
      case 'stateful-stop':
        return this.power.saveToEvacuate(caller, instance, signal);
      case 'move':
        return this.move(caller, instance, step, signal);
      case 'start':
        await this.runtime.untilPromoted(instance);
        if (!this.runtime.isRunning(id)) await this.power.startAgain(caller, instance, signal);
        return;
      default:
        return unreachable(step, 'step');
    }
  }

  private async move(
    caller: Caller | undefined,
    instance: InstanceRecord,
    { to, isLive = false, isRefresh = false, group }: Extract<EvacuationStep, { kind: 'move' }>,
    signal: AbortSignal,
  ): Promise<void> {
    const target = await this.store.read((view) => findNode(view, to));
    if (target === undefined || target.state === 'pending') throw notFound('Cluster member not found', coded('missing cluster member'));
    if (group !== undefined) return this.moveGroup(caller, group, target, signal);
    await this.mover.moveAway(caller, instance, target, { isLive, isRefresh, signal });
  }
}
