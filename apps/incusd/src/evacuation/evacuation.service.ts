import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import type { ClusterMemberStatePost, ClusterNotices } from '@incus/api/cluster/cluster.js';
import { quote } from '@incus/api/values/go-text.js';
import { instanceConfigKey } from '@incus/api/instances/instance-config-keys.js';
import {
  clearOrigin,
  instancesAwayFrom,
  instancesOfUnknownOrigin,
  recordOrigin,
  ORIGIN_KEY,
} from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import {
  clearEvacuation,
  type EvacuationKind,
  findEvacuation,
  recordEvacuation,
} from '@incus/db/repositories/cluster/nodes-evacuations.repository.js';
import { findNodeById, getNode, type NodeRecord, type NodeState, setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Evacuation, EvacuationMode, InstancePlan } from '@incus/scheduler/evacuation.js';
import type { Caller } from '../access/caller.js';
import { clock } from '../clock.js';
import { MembersService } from '../cluster/members/members.service.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { Log } from '../log.js';
import { NetworksReconciler } from '../networks/reconcile/networks.reconciler.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { StoreOf } from '../store.port.js';
import { MovableInstances } from './movable-instances.js';
import { type InstanceResult, PlanRunner, type PlanWatcher } from './plan-runner.js';
import { patiently } from './patience.js';

/** An instance whose creation was under way when the member was marked is found by looking again. */
const ROUNDS_MAX = 3;

/**
 * `POST /1.0/cluster/members/{name}/state`, carried out by the member itself.
 *
 * 1. What is under way is in the database, before anything is done and until everything is: should the daemon end, its
 *    next start goes on; should the cluster's leader fall, its successor is waited for.
 * 2. Nothing is placed on the member from the first moment to the last.
 * 3. What one instance cannot keeps none of the others; then the member is what it was before, and whoever asked is told
 *    of each. What had moved by then stays where it is and is found by the next evacuation or restore.
 */
@Injectable()
export class EvacuationService {
  private isBusy = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  /** Goes on with what the end of the daemon interrupted. */
  start(): void {
    if (!this.thisMember.isClustered) return;
    void this.resume().catch((error: unknown) => this.log.error({ err: error }, 'could not resume evacuation'));
  }

  async change(caller: Caller | undefined, name: string, post: ClusterMemberStatePost): Promise<Operation> {
    this.members.requireClustered();
    const node = await this.store.read((view) => getNode(view, name));
    // Whoever asks gets here by way of the router, unless the member was renamed meanwhile.
    if (node.id !== this.thisMember.id) throw new Fault('unavailable', `This server is not member ${JSON.stringify(name)}`);
    if (post.action === 'evacuate') return this.evacuate(caller, node, post.mode);
    if (post.action === 'restore') return this.restore(caller, node, post.mode);
    throw invalid(`Unknown action ${JSON.stringify(post.action)}`);
  }

  /** What an evacuation would do, for people to look at. @throws Fault */
  async planFor(name: string, mode: string): Promise<Evacuation> {
    this.members.requireClustered();
    const node = await this.store.read((view) => getNode(view, name));
    return this.plan(node, asMode(mode), false);
  }

  private async evacuate(caller: Caller | undefined, node: NodeRecord, mode: string): Promise<Operation> {
    const wanted = asMode(mode);
    const { unsupported } = await this.plan(node, wanted, false);
    if (unsupported[0] !== undefined)
      throw notImplemented(`${unsupported[0].what} (instance ${JSON.stringify(unsupported[0].instance.name)})`);
    return this.begin(caller, 'Evacuating cluster member', async (operation, signal) => {
      const isResumed = await this.enter(node.id, 'evacuate', mode);
      await this.leave(node.id, 'created', 'Failed to evacuate instances', async () => {
        const results = await this.empty(caller, node, wanted, isResumed, operation, signal);
        if (results.every((result) => result.result !== 'failed')) await this.networks.suspend();
        return results;
      });
      await this.finish(node.id, 'evacuated', (tx) => tx.emit(memberEvent(caller, 'cluster-member-evacuated', node.name)));
    });
  }

  private async empty(
    caller: Caller | undefined,
    node: NodeRecord,
    mode: EvacuationMode,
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
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const { plans } = await this.plan(node, mode, isResumed);
      const fresh = plans.filter(({ instance }) => !seen.has(instance.id));
      if (fresh.length === 0) break;
      for (const { instance } of fresh) seen.add(instance.id);
      results.push(...(await this.runner.run(caller, fresh, watcher, signal)));
    }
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

  /** @param mode `skip`: no instance is started or brought back. A later restore still brings them back. */
  private restore(caller: Caller | undefined, node: NodeRecord, mode: string): Operation {
    if (mode !== '' && mode !== 'skip') throw invalid(`Invalid restore mode ${quote(mode)}: the only one is "skip"`);
    return this.begin(caller, 'Restoring cluster member', async (operation, signal) => {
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
      await this.finish(node.id, 'created', (tx) => tx.emit(memberEvent(caller, 'cluster-member-restored', node.name)));
      const notices = [...ruleNotices(plans), ...this.store.readNow((view) => strandedNotices(view, node.name))];
      if (notices.length > 0) operation.updateMetadata({ x_notices: notices } satisfies ClusterNotices);
    });
  }

  private async resume(): Promise<void> {
    const { id } = this.thisMember;
    const found = await patiently(() => this.store.read((view) => ({ node: findNodeById(view, id), record: findEvacuation(view, id) })));
    if (found.node === undefined || found.record === undefined) return;
    this.log.info({ kind: found.record.kind }, 'resuming interrupted work');
    const { node, record } = found;
    const operation =
      record.kind === 'evacuate' ? await this.evacuate(undefined, node, record.mode) : this.restore(undefined, node, record.mode);
    await operation.done;
  }

  private async plan(node: NodeRecord, mode: EvacuationMode, isResumed: boolean): Promise<Evacuation> {
    const { instances, candidates } = await this.instances.of(node);
    return this.instances.plan({ member: node.name, instances, candidates, mode, isResumed });
  }

  private begin(
    caller: Caller | undefined,
    description: string,
    run: (operation: Operation, signal: AbortSignal) => Promise<void>,
  ): Operation {
    if (this.isBusy) throw new Fault('conflict', 'The cluster member is already being evacuated or restored');
    this.isBusy = true;
    return this.operations.begin(caller, {
      description,
      project: '',
      run: (operation, signal) =>
        run(operation, signal).finally(() => {
          this.isBusy = false;
        }),
    });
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
        const isAwaited = kind === 'restore' && instancesAwayFrom(tx, id).length > 0;
        if (node?.state === done && before === undefined && !isAwaited)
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

function asMode(mode: string): EvacuationMode {
  const error = mode === '' ? undefined : instanceConfigKey('cluster.evacuate')?.check(mode);
  if (error !== undefined) throw invalid(error);
  return mode === '' ? 'auto' : (mode as EvacuationMode);
}

const memberEvent = (caller: Caller | undefined, action: string, name: string) =>
  lifecycleEvent(caller, { action, path: ['cluster', 'members', name] });

/** @param before What earlier rounds came to. */
const watching = (operation: Operation, before: readonly InstanceResult[]): PlanWatcher => ({
  progress: (text) => operation.updateMetadata({ evacuation_progress: text }),
  finished: (results) => operation.updateMetadata({ evacuation_results: [...before, ...results] }),
});
