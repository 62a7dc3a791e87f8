import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { instanceConfigKey } from '@incus/api/instances/instance-config-keys.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  clearOrigin,
  instancesAwayFrom,
  instancesOfUnknownOrigin,
  ORIGIN_KEY,
  recordOrigin,
} from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import {
  clearEvacuation,
  type EvacuationKind,
  findEvacuation,
  recordEvacuation,
} from '@incus/db/repositories/cluster/nodes-evacuations.repository.js';
import { clearReturn, mayHaveBeenHealed } from '@incus/db/repositories/cluster/nodes-returns.repository.js';
import { findNodeById, type NodeRecord, type NodeState, setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Evacuation, EvacuationMode, InstancePlan } from '@incus/scheduler/evacuation.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { MovableInstances } from './movable-instances.js';
import { patiently } from './patience.js';
import { type InstanceResult, PlanRunner, type PlanWatcher } from './plan-runner.js';
import { untilUnfenced } from './fence-end.js';
import { writeEach } from '../../core/batched-writes.js';
import { EndRecorder } from '../../instances/ends/end-recorder.js';
import { RunDrain } from '../../instances/runs/run-drain.js';
import { asRetiring, RETIREMENT } from './retirement-mode.js';

/** An instance whose creation was under way when the member was marked is found by looking again. */
const ROUNDS_MAX = 3;

/**
 * Evacuates and restores this member.
 *
 * 1. What is under way is in the database, before anything is done and until everything is: should the daemon end, its
 *    next start goes on; should the cluster's leader fall, its successor is waited for.
 * 2. Nothing is placed on the member from the first moment to the last.
 * 3. An instance that fails does not stop the others. The member then returns to its former state, and the caller gets each
 *    error. Instances that have moved stay where they are, and the next evacuation or restore finds them.
 */
@Injectable()
export class Evacuator {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(RunDrain) private readonly runs: RunDrain,
    @Inject(EndRecorder) private readonly ends: EndRecorder,
  ) {}

  /** @param mode As in a request, or `RETIREMENT`. @throws Fault `invalid` */
  async plan(node: NodeRecord, mode: string, isResumed: boolean): Promise<Evacuation> {
    const { instances, candidates } = await this.instances.of(node);
    const wanted =
      mode === RETIREMENT ? ({ instances: instances.map(asRetiring), mode: 'auto' } as const) : { instances, mode: asMode(mode) };
    return this.instances.plan({ ...wanted, member: node.name, candidates, isResumed });
  }

  async evacuate(caller: Caller | undefined, node: NodeRecord, mode: string, operation: Operation, signal: AbortSignal): Promise<void> {
    // A retirement also takes what an evacuation has stopped, and starts it.
    const wasEvacuated = mode === RETIREMENT && node.state === 'evacuated';
    const isResumed = (await this.enter(node.id, 'evacuate', mode)) || wasEvacuated;
    await this.leave(node.id, wasEvacuated ? 'evacuated' : 'created', 'Failed to evacuate instances', async () => {
      const results = await this.empty(caller, node, mode, isResumed, operation, signal);
      if (results.every((result) => result.result !== 'failed')) await this.networks.suspend();
      return results;
    });
    // The member may be removed or switched off right afterwards.
    await this.ends.flush();
    await this.finish(node.id, 'evacuated', (tx) => tx.emit(memberEvent(caller, 'cluster-member-evacuated', node.name)));
  }

  async restore(caller: Caller | undefined, node: NodeRecord, mode: string, operation: Operation, signal: AbortSignal): Promise<void> {
    // Lifting the fence records the return, which this restore has to clear.
    await untilUnfenced(this.store, node.id);
    await this.enter(node.id, 'restore', mode);
    let plans: readonly InstancePlan[] = [];
    await this.leave(node.id, node.state === 'created' ? 'created' : 'evacuated', 'Failed to restore instances', async () => {
      await this.networks.resume();
      if (mode !== 'skip') plans = await this.instances.planReturn(node);
      const watcher = {
        ...watching(operation, []),
        arrived: (instance: { readonly id: number }) => this.mark(instance.id, node.id, false),
      };
      return this.runner.run(caller, plans, watcher, signal);
    });
    const skipped = mode === 'skip' && node.state !== 'created' ? (await this.instances.of(node)).instances : [];
    const halted = skipped.filter(({ ranBefore, isRunning }) => ranBefore && !isRunning);
    // Otherwise the next daemon of this member would start them.
    await patiently(() =>
      writeEach(this.store, halted, (tx, { id }) => {
        if (findInstanceById(tx, id)?.nodeId === node.id) patchInstanceConfig(tx, id, { 'volatile.last_state.power': 'STOPPED' });
      }),
    );
    await this.finish(node.id, 'created', (tx) => {
      clearReturn(tx, node.id);
      tx.emit(memberEvent(caller, 'cluster-member-restored', node.name));
    });
    const notices = [...ruleNotices(plans), ...this.store.readNow((view) => strandedNotices(view, node.name))];
    if (notices.length > 0) operation.updateMetadata({ x_notices: notices } satisfies ClusterNotices);
  }

  private async empty(
    caller: Caller | undefined,
    node: NodeRecord,
    mode: string,
    isResumed: boolean,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<InstanceResult[]> {
    const results: InstanceResult[] = [];
    const seen = new Set<number>();
    const watcher: PlanWatcher = {
      ...watching(operation, results),
      leaving: (instance) => this.mark(instance.id, node.id, true),
      stayed: (instance) => this.mark(instance.id, node.id, false),
    };
    const takeAll = async (sparesRuns: boolean): Promise<void> => {
      for (let round = 0; round < ROUNDS_MAX; round++) {
        const { plans } = await this.plan(node, mode, isResumed);
        const spared = sparesRuns ? this.runs.runIds() : [];
        const fresh = plans.filter(({ instance }) => !seen.has(instance.id) && !spared.includes(instance.id));
        if (fresh.length === 0) break;
        for (const { instance } of fresh) seen.add(instance.id);
        results.push(...(await this.runner.run(caller, fresh, watcher, signal)));
      }
    };
    if (this.runs.hasAny) {
      await takeAll(true);
      watcher.progress('Waiting for runs to end');
      await this.runs.untilEnded(mode === 'force-stop', signal);
    }
    await takeAll(false);
    return [...results, ...(isResumed ? await this.startInterrupted(caller, node, watcher, signal) : [])];
  }

  /** Those that had arrived when the member ended, and were to be started. */
  private async startInterrupted(caller: Caller | undefined, node: NodeRecord, watcher: PlanWatcher, signal: AbortSignal) {
    const gone = await this.instances.from(node);
    const plans = gone
      .filter((instance) => instance.ranBefore && !instance.isRunning)
      .map((instance): InstancePlan => ({ instance, steps: [{ kind: 'start' }], reason: 'moved before the interruption' }));
    return this.runner.run(caller, plans, watcher, signal);
  }

  /** @returns Whether the same was under way and interrupted. @throws Fault `internal` in the contract's words */
  private enter(id: number, kind: EvacuationKind, mode: string): Promise<boolean> {
    const [done, state] = kind === 'evacuate' ? (['evacuated', 'evacuating'] as const) : (['created', 'restoring'] as const);
    const startedAt = clock.timestamp();
    return patiently(() =>
      this.store.transaction(async (tx) => {
        const node = findNodeById(tx, id);
        const before = findEvacuation(tx, id);
        // A member in use has instances elsewhere after a failed evacuation, and after it joined again.
        const isAwaited = kind === 'restore' && (instancesAwayFrom(tx, id).length > 0 || mayHaveBeenHealed(tx, id));
        if (node?.state === done && before === undefined && !isAwaited && mode !== RETIREMENT)
          throw new Fault('internal', `Cluster member is already ${kind === 'evacuate' ? 'evacuated' : 'restored'}`);
        setNodeState(tx, id, state);
        recordEvacuation(tx, { nodeId: id, kind, mode, startedAt });
        return before?.kind === kind;
      }),
    );
  }

  /** Runs the work between; when that fails, the member is again what it was. */
  private async leave(id: number, former: NodeState, what: string, work: () => Promise<InstanceResult[]>): Promise<void> {
    try {
      const failed = (await work()).filter((result) => result.result === 'failed');
      if (failed.length === 0) return;
      const reasons = failed.map(({ project, name, reason }) => `${JSON.stringify(name)} in project ${JSON.stringify(project)}: ${reason}`);
      throw new Fault('internal', `${what}: ${reasons.join('; ')}`);
    } catch (error) {
      await this.finish(id, former, () => undefined);
      throw error;
    }
  }

  private async finish(id: number, state: NodeState, more: (tx: Tx) => void): Promise<void> {
    await patiently(() =>
      this.store.transaction(async (tx) => {
        setNodeState(tx, id, state);
        clearEvacuation(tx, id);
        more(tx);
      }),
    );
  }

  private async mark(instanceId: number, nodeId: number, isLeaving: boolean): Promise<void> {
    await patiently(() => this.store.transaction(async (tx) => (isLeaving ? recordOrigin : clearOrigin)(tx, instanceId, nodeId)));
  }
}

const ruleNotices = (plans: readonly InstancePlan[]): string[] =>
  plans
    .filter(({ isStranded }) => isStranded === true)
    .map(
      ({ instance: { name, project }, reason }) =>
        `Instance ${quote(name)} in project ${quote(project)} was not moved back: ${reason}. To bring it back, change its placement keys and restore again`,
    );

/** Such an instance may be this member's: older versions left the origin unchanged when a member was renamed. */
const strandedNotices = (view: View, member: string): string[] =>
  instancesOfUnknownOrigin(view).map(
    ({ project, name, origin }) =>
      `Instance ${quote(name)} in project ${quote(project)} was not moved back: it was evacuated from ${quote(origin)}, and no member has that name. If it belongs here, set its ${ORIGIN_KEY} to ${quote(member)} and restore again. Otherwise unset that key`,
  );

export function asMode(mode: string): EvacuationMode {
  const error = mode === '' ? undefined : instanceConfigKey('cluster.evacuate')?.check(mode);
  if (error !== undefined) throw invalid(error);
  return mode === '' ? 'auto' : (mode as EvacuationMode);
}

const memberEvent = (caller: Caller | undefined, action: LifecycleAction, name: string) =>
  lifecycleEvent(caller, { action, path: ['cluster', 'members', name] });

/** @param before What earlier rounds came to. */
const watching = (operation: Operation, before: readonly InstanceResult[]): PlanWatcher => ({
  progress: (text) => operation.updateMetadata({ evacuation_progress: text }),
  finished: (results) => operation.updateResults('evacuation_results', [...before, ...results]),
});
