import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { findInstanceById, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { planReplication, shownTo } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import type { Caller } from '../../core/access/caller.js';
import { resourcesOf } from '../../instances/core/instance-resources.js';
import { hostShutdownMs } from '../../instances/lifecycle/power-actions.js';
import { checkTarget } from '../../core/member/member-targets.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { Failovers } from './failovers.js';
import { FenceWait, requireLeaseMs } from './fence-wait.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { isUnlimited, may } from '../../core/access/authorizer.js';
import { SERVER } from '../../core/access/entitlements.js';
import { StepRouter } from '../../cluster/evacuation/step-router.js';
import { demandMoves, groupOf, idsOf } from '../../projects/stacks/workload-groups.js';
import { requireSilentHost } from './silent-host.js';
import { companionsOf, type FailoverGroup, failoverGroupOf, instancesOf, movingWith } from './failover-groups.js';
import type { ObstacleLookup } from './target-obstacles.js';
import { stalledPoolOf } from './stalled-pools.js';

/** The member asks the targets, ends the guests and commits. */
const LEAVE_MS = 60_000;

interface Loss {
  readonly owner: NodeRecord;
  readonly group: FailoverGroup;
  readonly member: string | undefined;
  readonly obstacleOn: ObstacleLookup;
  /** The member answers, but a pool of the group does not. */
  readonly isStalled: boolean;
}

/** `POST /1.0/x-replication/NAME/failover`: a move without loss if the instance's member and its pools answer, else a failover behind its fence. */
@Injectable()
export class ManualFailover {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Inject(FenceWait) private readonly fences: FenceWait,
    @Inject(StepRouter) private readonly steps: StepRouter,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @param member Empty: the one with the newest copy. @throws Fault before the operation is created */
  async begin(caller: Caller, name: string, member: string): Promise<Operation> {
    const { plan, group, owner, isLost, isStalled } = await this.store.read((view) => {
      const found = getInstance(view, caller.project, name);
      checkTarget(view, caller, member);
      const node = getNode(view, found.location);
      const silentMs = this.peers.silentMs(node.identity?.member ?? '');
      if (this.peers.isStalled(node) && silentMs === 0)
        throw new Fault('unavailable', `The system disk of member "${node.name}" has just stalled, and may recover. Try again in 15 s`);
      const isReachable = this.peers.isReachable(node);
      if (!this.peers.isUp(node) && !may(caller, 'can_edit', SERVER))
        requireSilentHost(node.name, { isHostUp: this.peers.isHostUp(node), silentMs });
      const own = planReplication(view, found, isSharedPool);
      const all = failoverGroupOf(view, own);
      const hasStalled = isReachable && stalledPoolOf(all, this.peers.presenceOf(node)?.stalled) !== undefined;
      const others = (isReachable && !hasStalled ? movingWith(view, all) : instancesOf([...all, ...companionsOf(view, found)])).filter(
        ({ id }) => id !== found.id,
      );
      demandMoves(view, caller, others);
      return { plan: own, group: all, owner: node, isLost: !isReachable || hasStalled, isStalled: hasStalled };
    });
    const { instance } = plan;
    const choice = { member: member || undefined, isLost, obstacleOn: await this.failovers.askTargets([group], 'user') };
    const target = this.store.readNow((view) => this.failovers.choose(view, plan, group, choice).node);
    if (isLost && !isStalled) this.store.readNow((view) => requireLeaseMs(view, owner));
    return this.operations.begin(caller, {
      description: 'Failing over instance',
      project: instance.project,
      resources: resourcesOf(instance),
      run: (operation, signal) =>
        isLost
          ? this.fromLost(caller, instance, { ...choice, owner, group, isStalled }, operation, signal)
          : this.move(
              caller,
              instance,
              this.store.readNow((view) => movingWith(view, group)),
              target.name,
              signal,
            ),
    });
  }

  /** A move restarts a running instance, so a protected one is stopped first. */
  private async move(
    caller: Caller,
    { id }: InstanceRecord,
    all: readonly InstanceRecord[],
    to: string,
    signal: AbortSignal,
  ): Promise<void> {
    for (const one of all.filter(isStartProtected))
      await this.steps.carryOut(caller, one.id, { kind: 'stop', graceMs: hostShutdownMs(one) }, signal);
    const how = all.length > 1 ? { group: { ids: idsOf(all) } } : { isRefresh: true };
    await this.steps.carryOut(caller, id, { kind: 'move', to, ...how }, signal);
  }

  private async fromLost(caller: Caller, instance: InstanceRecord, loss: Loss, operation: Operation, signal: AbortSignal): Promise<void> {
    const { owner, group } = loss;
    const neighbours = this.store.readNow((view) => groupOf(view, instance));
    const going = idsOf(instancesOf([...group, ...this.store.readNow((view) => companionsOf(view, instance))]));
    await (loss.isStalled ? this.fromStalledPool(caller, instance, loss) : this.behindFence(caller, instance, loss, operation, signal));
    const all = await this.store.read((view) => neighbours.flatMap(({ id }) => findInstanceById(view, id) ?? []));
    const taken = all.filter(({ id, nodeId }) => nodeId !== owner.id && going.includes(id));
    const left = all.filter(({ nodeId }) => nodeId === owner.id);
    const notices = left.map((other) => `The failover has left ${shownTo(instance, other)} on the lost member`);
    if (notices.length > 0) operation.updateMetadata({ x_notices: notices } satisfies ClusterNotices);
    await this.steps.resume(caller, taken, signal);
  }

  private async behindFence(
    caller: Caller,
    { id }: InstanceRecord,
    { owner, member, obstacleOn }: Loss,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const onWait = (ms: number): void =>
      operation.updateMetadata({ failover_progress: `Waiting ${Math.ceil(ms / 1000)} s until the lease of "${owner.name}" has run out` });
    const fence = await this.fences.run(owner, signal, onWait);
    if (await this.isStillOn(id, owner)) await this.failovers.take(fence, id, { caller, member, obstacleOn, isHealing: false });
  }

  /** The member fences itself. It takes such calls for administrators only, and the rights of others have been checked. */
  private async fromStalledPool(caller: Caller, { id }: InstanceRecord, { owner, member = '' }: Loss): Promise<void> {
    try {
      await this.peers.call(
        owner,
        'leaveStalledPool',
        { instance: id, member },
        { caller: isUnlimited(caller) ? caller : undefined, timeoutMs: LEAVE_MS },
      );
    } catch (error) {
      if (await this.isStillOn(id, owner)) throw error;
    }
  }

  /** Healing may have been faster. */
  private async isStillOn(id: number, owner: NodeRecord): Promise<boolean> {
    const now = await this.store.read((view) => findInstanceById(view, id));
    if (now === undefined) throw new Fault('not-found', 'Instance not found', coded('no-instance'));
    return now.nodeId === owner.id;
  }
}
