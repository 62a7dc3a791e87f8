import { Inject, Injectable } from '@nestjs/common';
import { invalid, messageOf } from '@incus/base/fault.js';
import { pinOf } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { planReplication, volumeObstacle } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { EvacuationStep } from '@incus/scheduler/evacuation.js';
import { isUnlimited } from '../access/authorizer.js';
import { PlanRunner } from '../evacuation/plan-runner.js';
import { hostShutdownMs } from '../instances/lifecycle/power-actions.js';
import { checkTarget } from '../member/member-targets.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';
import type { Run } from '../apply/run/set-runs.js';
import { stateOf } from '../apply/updates/checkpoint-requests.js';
import type { Service } from '../apply/updates/stack-services.js';
import { presentIdentity } from '../access/commit-rights.js';
import { objectUrl } from '../apply/core/object-names.js';
import { demandRequest } from '../apply/core/request-rights.js';
import type { HeldSet } from '../apply/run/set-locks.js';

/** Moves the services of a stack with the steps of an evacuation, which may separate them until the last has moved. */
@Injectable()
export class StackMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
  ) {}

  /** If one service fails to move, the others go back. A further run finishes an interrupted one. */
  async move(run: Run, held: HeldSet, services: readonly Service[], member: string): Promise<void> {
    if (!this.thisMember.isClustered) throw invalid("This server isn't part of a cluster");
    if (member === '' || member.startsWith('@')) throw invalid('Name the cluster member that gets the stack');
    const leaving = services.filter(({ instance }) => instance.location !== member);
    if (leaving.length === 0) throw invalid(`The stack is on ${quote(member)} already`);
    await this.store.read((view) => {
      checkTarget(view, run.caller, member);
      for (const { instance } of leaving) requireMovable(view, instance, member);
    });
    const begun: Service[] = [];
    try {
      for (const service of leaving) {
        run.caller.signal.throwIfAborted();
        held.check();
        const caller = { ...run.caller, identity: presentIdentity(run.caller) };
        this.store.readNow((view) => demandRequest(view, caller, 'POST', objectUrl(service.object)));
        run.progress(`Moving ${service.instance.name}`);
        begun.unshift(service);
        await this.moveOne(run, service, member);
      }
    } catch (error) {
      const failures: string[] = [];
      for (const one of begun)
        await this.moveOne(run, one, one.instance.location).catch((cause: unknown) =>
          failures.push(`${one.instance.name}: ${messageOf(cause)}`),
        );
      const outcome = failures.length === 0 ? 'The stack is where it was' : `These did not move back: ${failures.join('; ')}`;
      throw new Error(`Failed to move the stack: ${messageOf(error)}. ${outcome}`, { cause: error });
    }
  }

  private async moveOne(run: Run, { instance, object }: Service, to: string): Promise<void> {
    // Members take such steps for administrators only. The rights of others are checked before each move.
    const caller = isUnlimited(run.caller) ? run.caller : undefined;
    const take = (step: EvacuationStep): Promise<void> => this.runner.carryOut(caller, instance.id, step, new AbortController().signal);
    if (this.store.readNow((view) => planReplication(view, instance, isSharedPool)).volumes.length > 0)
      return take({ kind: 'move', to, isRefresh: true });
    // A root disk on shared storage is not copied.
    const runs = (await stateOf(run, object)).status !== 'Stopped';
    if (runs) await take({ kind: 'stop', graceMs: hostShutdownMs(instance) });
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
      ? volumeObstacle(view, planReplication(view, instance, isSharedPool), getNode(view, member).id)
      : `It uses ${pin} of its host`;
  if (obstacle !== undefined) throw invalid(`Nothing was changed. Instance ${quote(instance.name)} cannot move: ${obstacle}`);
}
