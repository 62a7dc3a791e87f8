import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { WorkflowRecord } from '@incus/db/repositories/workflows/workflow-record.js';
import { deleteWorkflow, listWorkflows } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../log.js';
import { Loop } from '../loop.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';
import { WarningsService } from '../warnings/warnings.service.js';
import { LIVENESS_MS, ObjectHolds } from './object-holds.js';
import type { WorkflowKind } from './workflow-kind.js';
import { Workflows } from './workflows.js';

/** The leader reassigns the workflows of a member after it has been unreachable for this long. */
const ORPHAN_MS = 20_000;
/** The pauses between the attempts of one daemon. */
const RETRY_MS = [2_000, 10_000, 30_000];
const ENDLESS_RETRY_MS = 10 * 60_000;

/** What this member remembers of a workflow. Times are those of `performance.now`. */
interface Progress {
  failures: number;
  nextAttemptMs: number;
  holderSeenMs: number;
}

/** Recovers the workflows of this member that do not run. On the leader, it gives those of silent members to live ones. */
@Injectable()
export class WorkflowRecovery {
  private readonly loop = new Loop(
    () => this.look(),
    (err) => this.log.warn({ err }, 'could not recover workflows; retrying'),
  );
  private readonly progress = new Map<number, Progress>();
  private kinds: readonly WorkflowKind[] = [];
  private unwatch = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ObjectHolds) private readonly holds: ObjectHolds,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  start(kinds: readonly WorkflowKind[]): void {
    this.kinds = kinds;
    const lookSoon = (): void => this.loop.after(LIVENESS_MS);
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'workflows') && lookSoon()), {
      onGap: lookSoon,
    });
    void this.loop.now();
  }

  /** Running recoveries are operations, which the daemon's stop waits for. */
  stop(): void {
    this.unwatch();
    void this.loop.stop();
  }

  private async look(): Promise<void> {
    const all = this.store.readNow(listWorkflows);
    for (const id of this.progress.keys()) if (!all.some((one) => one.id === id)) this.progress.delete(id);
    if (all.length > 0) this.loop.after(LIVENESS_MS);
    for (const workflow of all) {
      const kind = this.kinds.find(({ name }) => name === workflow.kind);
      if (kind === undefined || !this.workflows.mayRecover) continue;
      const progress = this.progress.get(workflow.id) ?? { failures: 0, nextAttemptMs: 0, holderSeenMs: performance.now() };
      this.progress.set(workflow.id, progress);
      if (this.holds.isLive(workflow.nodeId) || !this.isLeader) progress.holderSeenMs = performance.now();
      if (workflow.nodeId === this.thisMember.id) await this.recoverOwn(kind, workflow, progress);
      else if (performance.now() - progress.holderSeenMs > ORPHAN_MS) await this.handOver(kind, workflow);
    }
  }

  private async recoverOwn(kind: WorkflowKind, workflow: WorkflowRecord, progress: Progress): Promise<void> {
    if (this.workflows.runsHere(workflow) || performance.now() < progress.nextAttemptMs) return;
    if (!this.membersOf(workflow).every((id) => this.holds.isLive(id))) return this.suspend(workflow);
    const pauseMs = RETRY_MS[progress.failures] ?? (kind.neverGivesUp && ENDLESS_RETRY_MS);
    const operation = this.workflows.recover(kind, workflow, pauseMs === undefined);
    progress.nextAttemptMs = Infinity;
    void operation.done.then(() => {
      const { err } = operation.render();
      this.log.warn({ err: operation.failure, kind: kind.name, project: workflow.project }, 'a workflow was interrupted');
      progress.nextAttemptMs = performance.now() + (pauseMs ?? ORPHAN_MS);
      if (err === '') return;
      progress.failures++;
      if (pauseMs === undefined && !this.loop.isStopped) this.warn(workflow, `${kind.recoveryTitle} failed: ${err}. ${kind.advice}`);
    });
  }

  /** The member of its instances is preferred, since the recovery needs that one anyway. */
  private async handOver(kind: WorkflowKind, workflow: WorkflowRecord): Promise<void> {
    if (kind.isLocal && workflow.nodeId === null) return this.store.transaction(async (tx) => deleteWorkflow(tx, workflow.id));
    const members = this.membersOf(workflow);
    // It may still run, and holds nothing that a live member needs.
    if (kind.isLocal && (workflow.objects.length === 0 || members.some((id) => id === workflow.nodeId))) return;
    if (kind.isLocal || !members.every((id) => this.holds.isLive(id))) return this.suspend(workflow);
    await this.workflows.reassign(workflow, { nodeId: members[0] ?? this.thisMember.id, operation: randomUUID() });
  }

  private async suspend(workflow: WorkflowRecord): Promise<void> {
    if (workflow.operation !== '') await this.workflows.reassign(workflow, { nodeId: workflow.nodeId, operation: '' });
  }

  private get isLeader(): boolean {
    return !this.thisMember.isWitness && this.store.log.status().leader === this.thisMember.logId;
  }

  private membersOf({ objects }: WorkflowRecord): number[] {
    const instances = objects.filter(({ type }) => type === 'instance' || type === 'protection');
    return this.store.readNow((view) => instances.flatMap(({ id }) => findInstanceById(view, id)?.nodeId ?? []));
  }

  private warn({ project, objects }: WorkflowRecord, message: string): void {
    const projectId = this.store.readNow((view) => findProject(view, project ?? ''))?.id;
    const instance = objects.find(({ type, id }) => type === 'instance' && this.store.readNow((view) => findInstanceById(view, id)));
    this.warnings.report({ kind: 'recoveryFailed', message, projectId, entity: instance && { type: 'instance', id: instance.id } });
  }
}
