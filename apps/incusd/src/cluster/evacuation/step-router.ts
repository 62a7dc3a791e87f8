import type { EvacuationStep } from '@incus/scheduler/evacuation.js';
import { Fault, faultFrom, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { isUnlimited } from '../../core/access/authorizer.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { InstanceSteps } from './instance-steps.service.js';
import { keepsMemory } from '../../core/keeps-memory.js';
import { StartOrder } from './start-order.js';
import { askedOf } from './asked-step.js';

/** Has each step carried out by the member that has the instance then. */
@Injectable()
export class StepRouter {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(InstanceSteps) private readonly steps: InstanceSteps,
    @Inject(StartOrder) private readonly order: StartOrder,
  ) {}

  /** @throws Fault */
  async carryOut(caller: Caller | undefined, id: number, step: EvacuationStep, signal: AbortSignal): Promise<void> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    if (instance.nodeId === this.thisMember.id) return this.steps.carryOut(caller, id, step, signal);
    const node = this.peers.find(instance.nodeId);
    if (node === undefined || !this.peers.isReachable(node))
      throw new Fault('unavailable', `Cluster member "${instance.location}" cannot be reached`);
    // Members take such steps for administrators only. The rights of others have been checked.
    const asking = caller !== undefined && isUnlimited(caller) ? caller : undefined;
    const begun = await this.peers.call(node, 'instanceStep', askedOf(id, step), { caller: asking });
    await this.peers.ended(node, begun, asking, caller?.warn);
  }

  /**
   * Starts those that are meant to run, in the order of their dependencies. Containers with their memory go first, and wait for nothing.
   * @throws Fault of the first that fails, after trying all
   */
  async resume(caller: Caller | undefined, instances: readonly InstanceRecord[], signal: AbortSignal): Promise<void> {
    const due = new Map(instances.filter((one) => isMeantToRun(one) && !isStartProtected(one)).map(({ id, name }) => [id, name]));
    const failures: Error[] = [];
    const isSaved = (now: InstanceRecord | undefined): boolean => now?.stateful === true && keepsMemory(now);
    const saved = this.store.readNow((view) => [...due.keys()].filter((id) => isSaved(findInstanceById(view, id))));
    const start = (id: number): Promise<void> =>
      this.carryOut(caller, id, { kind: 'start' }, signal).catch((error: unknown) => {
        failures.push(faultFrom(`Instance ${quote(due.get(id) ?? '')} does not start`, error));
      });
    await Promise.all(saved.map(start));
    await this.order.run(
      [...due.keys()].filter((id) => !saved.includes(id)),
      start,
      signal,
    );
    if (failures[0] !== undefined) throw failures[0];
  }
}
