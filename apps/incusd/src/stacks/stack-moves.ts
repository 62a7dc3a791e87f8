import { Inject, Injectable } from '@nestjs/common';
import { appendQuery } from '@incus/client/calls.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { link } from '../core/access/caller.js';
import { dataPlacesOf } from '../projects/stacks/data-places.js';
import { servicesOf } from '../projects/stacks/stack-services.js';
import { EVERYDAY, Fault, faultFrom, invalid, messageOf, notFound } from '@incus/base/fault.js';
import { pinOf } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { planReplication, sharedRootObstacle, volumeObstacle } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { EvacuationStep } from '@incus/scheduler/evacuation.js';
import { isUnlimited } from '../core/access/authorizer.js';
import { hostShutdownMs } from '../instances/lifecycle/power-actions.js';
import { checkTarget } from '../core/member/member-targets.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { StoreOf } from '../core/store.port.js';
import type { Run } from '../projects/stacks/stack-operations.js';
import { presentIdentity } from '../core/access/commit-rights.js';
import type { HeldStack } from '../projects/stacks/held-stack.js';
import { clock } from '../core/clock.js';
import { type StackWorkflowKind, StackWorkflows } from './apply/run/stack-workflows.js';
import { isRecent, servicesIn } from './apply/updates/checkpoint-objects.js';
import { StackUpdates } from './apply/updates/stack-updates.js';
import { portObstacles } from '../instances/placement/taken-ports.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { StepRouter } from '../cluster/evacuation/step-router.js';
import { keepsMemory } from '../core/keeps-memory.js';
import { demandMoves, idsOf, groupOf } from '../projects/stacks/workload-groups.js';
import { requireSameStack, type StackRef } from './stack-ref.js';

interface MoveState {
  /** IDs of instances and members, in the order of the moves. */
  readonly moves?: readonly { readonly instance: number; readonly from: number; readonly to: number }[];
  /** So many of them have begun. */
  readonly begun?: number;
  readonly lastBeganAt?: string;
  readonly isReturning?: boolean;
}

interface MoveRequest {
  readonly stack: StackRef;
  readonly member: string;
}

const ADVICE = 'If "incus stack show" still lists its services on several members after a minute, run "incus stack move"';

/** Moves the services of a stack with the steps of an evacuation: each group as one, and any other service by itself. */
@Injectable()
export class StackMoves {
  readonly kind: StackWorkflowKind<MoveState, MoveRequest>;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(StepRouter) private readonly steps: StepRouter,
    @Inject(StackWorkflows) private readonly workflows: StackWorkflows,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
    @PeersOf private readonly peers: Peers,
  ) {
    this.kind = workflows.define<MoveState, MoveRequest>('stack-move', ADVICE, [
      {
        name: 'plan',
        isPreparation: true,
        do: (run, held, request) => this.plan(run, held, request),
      },
      {
        name: 'move',
        do: (run, held) => this.moveAll(run, held),
        undo: (run, held) => this.moveBack(run, held),
        recover: (run, held) => this.reunite(run, held),
      },
    ]);
  }

  async run(run: Run, stack: StackRef, member: string): Promise<void> {
    await this.workflows.run(this.kind, run, stack.set, { stack, member });
    await this.moveJobVolumes(run, stack.set, member);
  }

  /** No service carries them. Left behind, they would be missing from the backups of the stack. */
  private async moveJobVolumes({ caller, steps, progress }: Run, set: string, member: string): Promise<void> {
    const behind = this.store.readNow((view) => {
      const services = servicesOf(view, caller.project, set, {}).map(({ instance }) => instance);
      const unmounted = dataPlacesOf(view, services, set).volumes.filter(({ mounts }) => mounts.length === 0);
      return unmounted.filter(({ volume }) => volume.location !== member && sharedDriverOf(view, volume.pool) === undefined);
    });
    for (const { name, volume } of behind) {
      progress(`Moving volume ${name}`);
      const url = appendQuery(link(caller.project, 'storage-pools', volume.pool, 'volumes', 'custom', volume.name), { target: member });
      await steps
        .send('POST', url, { body: { name: volume.name, migration: true, source: { location: volume.location } } })
        .catch((cause: unknown) => {
          throw faultFrom(`The services have moved, but volume ${name} is still on ${quote(volume.location)}`, cause);
        });
    }
  }

  private async plan(run: Run, held: HeldStack<MoveState>, { stack, member }: MoveRequest): Promise<void> {
    requireSameStack(stack, held);
    if (!this.thisMember.isClustered) throw invalid("This server isn't part of a cluster");
    if (member === '' || member.startsWith('@')) throw invalid('Name the cluster member that gets the stack');
    await this.updates.clearAway(run, held);
    await held.holdMembers();
    const services = servicesIn(this.store, held).filter(({ instance }) => instance.location !== member);
    const groups = this.store.readNow((view) => services.flatMap(({ instance }) => groupOf(view, instance)));
    const leaving = [...new Map(groups.map((instance) => [instance.id, instance])).values()];
    if (leaving.length === 0) throw invalid(`The stack is on ${quote(member)} already`);
    const to = await this.store.read((view) => {
      checkTarget(view, run.caller, member);
      demandMoves(view, run.caller, leaving);
      for (const instance of leaving) requireMovable(view, instance, member);
      return getNode(view, member).id;
    });
    await held.workflow.save({ moves: leaving.map((instance) => ({ instance: instance.id, from: instance.nodeId, to })) });
  }

  private async moveAll(run: Run, held: HeldStack<MoveState>): Promise<void> {
    const { moves = [], begun = 0 } = held.workflow.state;
    try {
      for (const [index, { instance: id, from, to }] of moves.entries()) {
        run.caller.signal.throwIfAborted();
        const instance = await this.findOn(id, [from, to]);
        if (instance === undefined) continue;
        const caller = { ...run.caller, identity: presentIdentity(run.caller) };
        const group = this.groupWith(instance, from, held);
        this.store.readNow((view) => demandMoves(view, caller, group));
        run.progress(`Moving ${instance.name}`);
        await held.workflow.save({ begun: Math.max(begun, index + 1), lastBeganAt: clock.timestamp() });
        await this.moveOne(run, instance, group, to);
      }
    } catch (cause) {
      throw new Fault('internal', `Failed to move the stack: ${messageOf(cause)}`, EVERYDAY, { cause });
    }
  }

  private async moveBack(run: Run, held: HeldStack<MoveState>): Promise<string> {
    await held.workflow.save({ isReturning: true });
    const { moves = [], begun = 0 } = held.workflow.state;
    const failures: string[] = [];
    for (const { instance: id, from, to } of moves.slice(0, begun).toReversed()) {
      held.workflow.check();
      const instance = await this.findOn(id, [from, to]);
      if (instance !== undefined)
        await this.moveOne(run, instance, this.groupWith(instance, from, held), from).catch((cause: unknown) =>
          failures.push(`${instance.name}: ${messageOf(cause)}`),
        );
    }
    if (failures.length > 0) throw new Fault('internal', `These did not move back: ${failures.join('; ')}`, EVERYDAY);
    return 'The stack is where it was';
  }

  /** It keeps its direction, because a different member may still be moving one service. */
  private async reunite(run: Run, held: HeldStack<MoveState>): Promise<unknown> {
    const { state, isLastAttempt } = held.workflow;
    const isWhole = new Set(servicesIn(this.store, held).map(({ instance }) => instance.nodeId)).size <= 1;
    const finish = (): Promise<unknown> => (state.isReturning || isLastAttempt ? this.moveBack(run, held) : this.moveAll(run, held));
    const outcome = isWhole && !isRecent(state.lastBeganAt) ? undefined : await finish();
    // The former member may have ended between the commit of a move and its starts.
    const arrived = await Promise.all((state.moves ?? []).map(({ instance, to }) => this.findOn(instance, [to])));
    const instances = arrived.filter((instance) => instance !== undefined);
    await this.steps.resume(undefined, instances, run.caller.signal).catch((error: unknown) => run.note(messageOf(error)));
    return outcome;
  }

  /** @returns Undefined if it was deleted, or a failover or a user has taken it to a third member. */
  private async findOn(id: number, members: readonly number[]): Promise<InstanceRecord | undefined> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    return instance !== undefined && members.includes(instance.nodeId) ? instance : undefined;
  }

  /** The instance, and those of its group that this move takes from the same member. */
  private groupWith(instance: InstanceRecord, from: number, held: HeldStack<MoveState>): InstanceRecord[] {
    const { moves = [] } = held.workflow.state;
    const group = this.store.readNow((view) => groupOf(view, instance));
    return group.filter(({ id }) => moves.some((move) => move.instance === id && move.from === from));
  }

  private async moveOne(run: Run, instance: InstanceRecord, group: readonly InstanceRecord[], nodeId: number): Promise<void> {
    const node = this.peers.find(nodeId);
    if (node === undefined) throw notFound('The cluster member was removed');
    const to = node.name;
    if (!this.peers.isReachable(node)) throw new Fault('unavailable', `Cluster member ${quote(to)} cannot be reached`);
    // Members take such steps for administrators only. The rights of others are checked before each move.
    const caller = isUnlimited(run.caller) ? run.caller : undefined;
    const take = (step: EvacuationStep): Promise<void> => this.steps.carryOut(caller, instance.id, step, new AbortController().signal);
    if (group.length > 1) return take({ kind: 'move', to, group: { ids: idsOf(group) } });
    if (this.store.readNow((view) => planReplication(view, instance, isSharedPool)).volumes.length > 0)
      return take({ kind: 'move', to, isRefresh: true });
    const runs = instance.config['volatile.last_state.power'] === 'RUNNING';
    if (runs && keepsMemory(instance)) return take({ kind: 'move', to, isRefresh: true });
    // A root disk on shared storage is not copied. The stop for its move leaves the last power state as it is.
    if (instance.nodeId !== nodeId) await take({ kind: 'stop', graceMs: hostShutdownMs(instance) });
    try {
      await take({ kind: 'move', to });
    } finally {
      if (runs) await take({ kind: 'start' });
    }
  }
}

/** @throws Fault `invalid` */
function requireMovable(view: View, instance: InstanceRecord, member: string): void {
  const pin = pinOf(instance.expandedDevices);
  const obstacle =
    pin === undefined
      ? (sharedRootObstacle(view, instance) ??
        volumeObstacle(view, planReplication(view, instance, isSharedPool), getNode(view, member).id, idsOf(groupOf(view, instance))))
      : `It uses ${pin} of its host`;
  const taken = portObstacles(view, instance).get(member);
  if (taken !== undefined) throw invalid(`Nothing was changed. Instance ${quote(instance.name)} cannot move: ${member} ${taken}`);
  if (obstacle !== undefined) throw invalid(`Nothing was changed. Instance ${quote(instance.name)} cannot move: ${obstacle}`);
}
