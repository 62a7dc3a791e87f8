import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findInstanceById, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { planReplication } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { Caller } from '../../core/access/caller.js';
import { PlanRunner } from '../../cluster/evacuation/plan-runner.js';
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
import { may } from '../../core/access/authorizer.js';
import { SERVER } from '../../core/access/entitlements.js';
import { requireSilentHost } from './silent-host.js';

/** `POST /1.0/x-replication/NAME/failover`: a move without loss if the instance's member answers, else a failover behind its fence. */
@Injectable()
export class ManualFailover {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Inject(FenceWait) private readonly fences: FenceWait,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @param member Empty: the one with the newest copy. @throws Fault before the operation is created */
  async begin(caller: Caller, name: string, member: string): Promise<Operation> {
    const { instance, owner, target, isLost } = await this.store.read((view) => {
      const found = getInstance(view, caller.project, name);
      checkTarget(view, caller, member);
      const node = getNode(view, found.location);
      const silentMs = this.peers.silentMs(node.identity?.member ?? '');
      if (this.peers.isStalled(node) && silentMs === 0)
        throw new Fault('unavailable', `The system disk of member "${node.name}" has just stalled, and may recover. Try again in 15 s`);
      const isReachable = this.peers.isReachable(node);
      if (!this.peers.isUp(node) && !may(caller, 'can_edit', SERVER))
        requireSilentHost(node.name, { isHostUp: this.peers.isHostUp(node), silentMs });
      const plan = planReplication(view, found, isSharedPool);
      const chosen = this.failovers.choose(view, plan, { member: member || undefined, isLost: !isReachable });
      if (!isReachable) requireLeaseMs(view, node);
      return { instance: found, owner: node, target: chosen, isLost: !isReachable };
    });
    return this.operations.begin(caller, {
      description: 'Failing over instance',
      project: instance.project,
      resources: resourcesOf(instance),
      run: (operation, signal) =>
        isLost
          ? this.fromLost(caller, instance, { owner, member: member || undefined }, operation, signal)
          : this.move(caller, instance, target.name, signal),
    });
  }

  /** A move restarts a running instance, so a protected one is stopped first. */
  private async move(caller: Caller, instance: InstanceRecord, to: string, signal: AbortSignal): Promise<void> {
    if (isStartProtected(instance))
      await this.runner.carryOut(caller, instance.id, { kind: 'stop', graceMs: hostShutdownMs(instance) }, signal);
    await this.runner.carryOut(caller, instance.id, { kind: 'move', to, isRefresh: true }, signal);
  }

  private async fromLost(
    caller: Caller,
    instance: InstanceRecord,
    { owner, member }: { readonly owner: NodeRecord; readonly member: string | undefined },
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const onWait = (ms: number): void =>
      operation.updateMetadata({ failover_progress: `Waiting ${Math.ceil(ms / 1000)} s until the lease of "${owner.name}" has run out` });
    const fence = await this.fences.run(owner, signal, onWait);
    const now = await this.store.read((view) => findInstanceById(view, instance.id));
    if (now === undefined) throw new Fault('not-found', 'Instance not found');
    // Healing may have been faster.
    if (now.nodeId === owner.id) await this.failovers.take(fence, instance.id, { caller, member, isHealing: false });
    if (now.config['volatile.last_state.power'] === 'RUNNING' && !isStartProtected(now))
      await this.runner.carryOut(caller, instance.id, { kind: 'start' }, signal);
  }
}
