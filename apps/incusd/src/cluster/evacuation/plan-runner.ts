import { Inject, Injectable } from '@nestjs/common';
import { Fault, notFound, publicMessageOf } from '@incus/base/fault.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { EvacuationStep, InstancePlan, MovableInstance } from '@incus/scheduler/evacuation.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { askedOf } from './asked-step.js';
import { Handovers } from './handovers.js';
import { InstanceSteps } from './instance-steps.service.js';
import { inLanes } from './plan-lanes.js';

/** What came of one instance. */
export interface InstanceResult {
  readonly project: string;
  readonly name: string;
  readonly result: 'moved' | 'stopped' | 'started' | 'left' | 'failed';
  /** Where it is now. */
  readonly location: string;
  readonly reason: string;
}

export interface PlanWatcher {
  /** A sentence for whoever waits. */
  progress(text: string): void;
  finished(results: readonly InstanceResult[]): void;
  /** Called before an instance goes, and when it did not. */
  leaving?(instance: MovableInstance): Promise<void>;
  stayed?(instance: MovableInstance): Promise<void>;
  /** Called when it has arrived, before it is started. */
  arrived?(instance: MovableInstance): Promise<void>;
}

/** Carries out plans: each step on the member that has the instance then, several instances side by side. */
@Injectable()
export class PlanRunner {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(InstanceSteps) private readonly steps: InstanceSteps,
    @Inject(Handovers) private readonly handovers: Handovers,
    @Log private readonly log: Log,
  ) {}

  /** Never rejects for what one instance cannot: the others are none the worse for it. */
  async run(
    caller: Caller | undefined,
    plans: readonly InstancePlan[],
    watcher: PlanWatcher,
    signal: AbortSignal,
  ): Promise<InstanceResult[]> {
    const results: InstanceResult[] = [];
    await inLanes(plans, async (plan) => {
      results.push(await this.runOne(caller, plan, watcher, signal));
      watcher.finished(results);
    });
    return results;
  }

  private async runOne(caller: Caller | undefined, plan: InstancePlan, watcher: PlanWatcher, signal: AbortSignal): Promise<InstanceResult> {
    const { instance, steps, reason } = plan;
    const told = { project: instance.project, name: instance.name };
    let location = instance.location;
    let isStopped = false;
    if (!signal.aborted) this.handovers.announce(plan);
    try {
      for (const step of steps) {
        signal.throwIfAborted();
        watcher.progress(progressOf(instance, step, location));
        if (step.kind === 'move') await this.move(caller, instance, step, watcher, signal);
        else await this.carryOut(caller, instance.id, step, signal);
        if (step.kind === 'move') location = step.to;
        isStopped = step.kind === 'stop' || (isStopped && step.kind !== 'start');
      }
    } catch (error) {
      this.log.warn({ err: error, instance: instance.name, project: instance.project }, 'could not evacuate or restore an instance');
      const again = isStopped && location === instance.location ? await this.startAgain(caller, instance) : '';
      return { ...told, result: 'failed', location, reason: `${publicMessageOf(error)}${again}` };
    }
    return { ...told, result: resultOf(steps), location, reason };
  }

  private async move(
    caller: Caller | undefined,
    instance: MovableInstance,
    step: Extract<EvacuationStep, { kind: 'move' }>,
    watcher: PlanWatcher,
    signal: AbortSignal,
  ): Promise<void> {
    await watcher.leaving?.(instance);
    try {
      await this.carryOut(caller, instance.id, step, signal);
    } catch (error) {
      await watcher.stayed?.(instance);
      throw error;
    }
    await watcher.arrived?.(instance);
  }

  /** It was stopped for a move that did not come about. @returns What to add to the reason. */
  private async startAgain(caller: Caller | undefined, instance: MovableInstance): Promise<string> {
    try {
      await this.carryOut(caller, instance.id, { kind: 'start' }, new AbortController().signal);
      return '';
    } catch (error) {
      return `; restart failed: ${publicMessageOf(error)}`;
    }
  }

  /** Carries out one step on the member that has the instance. @throws Fault */
  async carryOut(caller: Caller | undefined, id: number, step: EvacuationStep, signal: AbortSignal): Promise<void> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    if (instance.nodeId === this.thisMember.id) return this.steps.carryOut(caller, id, step, signal);
    const node = this.peers.find(instance.nodeId);
    if (node === undefined || !this.peers.isReachable(node))
      throw new Fault('unavailable', `Cluster member "${instance.location}" cannot be reached`);
    await this.elsewhere(caller, node, id, step);
  }

  private async elsewhere(caller: Caller | undefined, node: NodeRecord, id: number, step: EvacuationStep): Promise<void> {
    await this.peers.ended(node, await this.peers.call(node, 'instanceStep', askedOf(id, step), { caller }), caller);
  }
}

function progressOf({ name, project }: MovableInstance, step: EvacuationStep, location: string): string {
  const what = `${JSON.stringify(name)} in project ${JSON.stringify(project)}`;
  if (step.kind === 'move') return `Migrating ${what} from ${JSON.stringify(location)} to ${JSON.stringify(step.to)}`;
  return `${step.kind === 'start' ? 'Starting' : 'Stopping'} ${what}`;
}

function resultOf(steps: readonly EvacuationStep[]): InstanceResult['result'] {
  if (steps.some((step) => step.kind === 'move')) return 'moved';
  const last = steps.at(-1);
  return last === undefined ? 'left' : last.kind === 'start' ? 'started' : 'stopped';
}
