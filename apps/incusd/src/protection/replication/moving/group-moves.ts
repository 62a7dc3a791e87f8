import type { EvacuationStep, MovedGroup } from '@incus/scheduler/evacuation.js';
import { Fault, faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { quote } from '@incus/api/values/go-text.js';
import { sharedRootObstacle, volumeObstacle } from '@incus/db/repositories/replication/replication-plans.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import type { MoveOptions } from '../../../instances/migration/move/move-planner.js';
import { StepRouter } from '../../../cluster/evacuation/step-router.js';
import { StoreOf } from '../../../core/store.port.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { afterRestart } from '../../../instances/lifecycle/failed-restart.js';
import { isUnanswered } from '../../../core/member/unanswered.js';
import { nested } from '../../../storage/core/nested.js';
import { planOn } from '../core/own-plan.js';
import { againAfterRename } from '../../../instances/core/renamed-references.js';
import { CopyMoves } from './copy-moves.js';
import { GroupStop } from './group-stop.js';

/** Moves several instances of this member with their volumes, all or none (decision 101). */
@Injectable()
export class GroupMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(CopyMoves) private readonly copies: CopyMoves,
    @Inject(GroupStop) private readonly stop: GroupStop,
    @Inject(StepRouter) private readonly steps: StepRouter,
  ) {}

  /** @throws Fault. The instances then run where they were, unless it says otherwise. */
  move(caller: Caller | undefined, group: MovedGroup, target: NodeRecord, signal: AbortSignal): Promise<void> {
    const ids = group.ids.toSorted((a, b) => a - b);
    return this.stop.moving(ids, () => againAfterRename(this.store, ids, signal, () => this.moveNow(caller, group, target, signal)));
  }

  private async moveNow(caller: Caller | undefined, group: MovedGroup, target: NodeRecord, signal: AbortSignal): Promise<void> {
    const { ids, isWayBack } = group;
    const stopped: InstanceRecord[] = [];
    // A cancel must not leave them stopped.
    const resume = (): Promise<void> => this.steps.resume(caller, stopped, new AbortController().signal);
    try {
      await this.transfer(caller, ids, target, signal, (instance) => void stopped.unshift(instance));
    } catch (error) {
      throw await afterRestart(error, resume());
    }
    if (isWayBack === true) return;
    try {
      await resume();
    } catch (error) {
      if (isUnanswered(error)) throw faultFrom(`The instances have moved to member ${quote(target.name)}, which does not answer`, error);
      await this.takeBack(caller, ids, error);
      throw await afterRestart(faultFrom(`The instances have moved back from member ${quote(target.name)}`, error), resume());
    }
  }

  private async transfer(
    caller: Caller | undefined,
    ids: readonly number[],
    target: NodeRecord,
    signal: AbortSignal,
    onStop: (instance: InstanceRecord) => void,
  ): Promise<void> {
    const options: MoveOptions = { signal, memory: 'wanted', isRefresh: true, isScheduled: true, whileRunning: 'restart' };
    const copied: number[] = [];
    for (const id of ids) {
      const plan = await this.store.read((view) => planOn(view, id, this.thisMember.id));
      const obstacle = this.store.readNow((view) => sharedRootObstacle(view, plan.instance) ?? volumeObstacle(view, plan, target.id, ids));
      if (obstacle !== undefined) throw invalid(obstacle);
      if (plan.volumes.length > 0) copied.push(id);
      await this.stop.check(id, target, options);
    }
    const updates = new Map<number, () => Promise<string>>();
    const withCopy = (id: number, inner: () => Promise<void>): Promise<void> =>
      this.copies.withCopy(id, target, signal, (update) => {
        updates.set(id, () => update({ signal, group: ids }));
        return inner();
      });
    await nested(copied, withCopy, async () => {
      if (ids.some((id) => this.runtime.isRunning(id))) for (const update of updates.values()) await update();
      await this.stop.run(caller, { ids, updates }, target, options, onStop);
    });
  }

  private async takeBack(caller: Caller | undefined, ids: readonly number[], failure: unknown): Promise<void> {
    const step: EvacuationStep = { kind: 'move', to: this.thisMember.name, group: { ids, isWayBack: true } };
    await this.steps.carryOut(caller, ids[0] ?? 0, step, new AbortController().signal).catch((cause: unknown) => {
      throw new Fault('internal', `${messageOf(failure)}. Moving back also failed: ${messageOf(cause)}`, {}, { cause });
    });
  }
}
