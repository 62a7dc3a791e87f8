import { deletePolicy } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { Inject, Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { type ApplyChange, type ApplyObject, type ApplyPlan, type ApplyRunPost, applyTitle } from '@incus/api/server/apply.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Checkpoint } from '@incus/db/repositories/stacks/stacks.repository.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Store } from '@incus/db/store/store.js';
import { APPLY_WORKFLOW } from '@incus/db/repositories/stacks/stack-gates.repository.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { objectUrl } from '../../projects/stacks/object-names.js';
import type { RunFacts } from './core/scene.js';
import { isCompose } from '../../projects/stacks/stack-objects.js';
import type { Capture, Update } from './updates/checkpoint-instant.js';
import { awaitServices, awaitStarted, awaitUnproven, startRestarted, startWaiting } from './updates/service-trials.js';
import { StackUpdates, type UpdateState, type Updating } from './updates/stack-updates.js';
import { startedBy } from './updates/rollback-choice.js';
import { updateScope } from './updates/update-scope.js';
import type { HeldStack } from '../../projects/stacks/held-stack.js';
import type { Run } from '../../projects/stacks/stack-operations.js';
import { batchesOf } from './run/batches.js';
import { type StackVolume, volumesOfStack } from '../../projects/stacks/moved-volumes.js';
import { deleteSources, recordSource } from './updates/stack-history.js';
import { planWithCheckpoint, RunPlanner } from './run-planner.js';
import { StackRecords } from './stack-records.js';
import { inStage, type StackWorkflowKind, StackWorkflows } from './run/stack-workflows.js';

export const ROLLBACK_ADVICE =
  'If "incus stack list" still shows INTERRUPTED after a minute, fix the cause, and run "incus stack rollback"';

interface Order {
  readonly post: ApplyRunPost;
  readonly facts: RunFacts;
  /** It loses its rollback point, and gets no new revision. */
  readonly goesDown?: true;
}

/** What the first step finds out for the others. */
interface Job extends Order {
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  /** What the set had written. */
  readonly before: Checkpoint['written'];
  /** The run may delete the disks that show where a volume went. */
  readonly volumes: readonly StackVolume[];
  /** See `StackUpdates.close`. */
  readonly isOutdated: boolean;
}

interface ApplyRequest extends Updating {
  /** Called when the workflow has the set. */
  readonly order: (held: HeldStack) => Promise<Order>;
  /** See `RollbackData.resumePaths`. */
  readonly acceptsLoss: boolean;
  job?: Job;
}

function jobOf({ job }: ApplyRequest): Job {
  invariant(job !== undefined, 'the plan comes first');
  return job;
}

/** Applies files to a set, updates a stack, or takes it down. */
@Injectable()
export class ApplyWorkflow {
  readonly kind: StackWorkflowKind<UpdateState, ApplyRequest>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(StackWorkflows) private readonly workflows: StackWorkflows,
    @Inject(RunPlanner) private readonly planner: RunPlanner,
    @Inject(StackRecords) private readonly records: StackRecords,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {
    this.kind = workflows.define<UpdateState, ApplyRequest>(APPLY_WORKFLOW, ROLLBACK_ADVICE, [
      {
        name: 'plan',
        isPreparation: true,
        do: (run, held, request) => this.plan(run, held, request),
      },
      // The row stores the names of the stages, so they must not change.
      ...inStage<UpdateState, ApplyRequest>('snapshot', updates.checkpointSteps),
      ...inStage<UpdateState, ApplyRequest>('change', [
        ...updates.armingSteps,
        { name: 'claim', do: (run, held, request) => this.claim(run, held, jobOf(request)) },
        { name: 'change', do: (run, _, request) => this.change(run, jobOf(request), request.capture) },
        { name: 'trial', do: (run, held, request) => this.trial(run, held, jobOf(request), request.capture) },
        { name: 'start-waiting', do: async (run, _, { capture }) => capture && (await startWaiting(run, capture)) },
      ]),
      ...inStage<UpdateState, ApplyRequest>('commit', [
        // It closes the checkpoint, which leaves nothing to undo.
        { name: 'commit', do: (run, held, request) => updates.close(run, held, jobOf(request)) },
        { name: 'prune', do: async (run, _, request) => request.update && (await prune(run, request.update)) },
        { name: 'conclude', do: (run, held, request) => this.conclude(run, held, jobOf(request)) },
      ]),
    ]);
  }

  run(run: Run, set: string, order: ApplyRequest['order'], { acceptsLoss = false } = {}): Promise<void> {
    return this.workflows.run(this.kind, run, set, { order, acceptsLoss });
  }

  private async plan(run: Run, held: HeldStack, request: ApplyRequest): Promise<void> {
    await this.updates.clearAway(run, held, request);
    const order = await request.order(held);
    const { post, facts } = order;
    const volumes = this.store.readNow((view) => volumesOfStack(view, run.caller.project, post.set));
    const planned = await this.planner.pullAndPlan(run, post, facts);
    const { objects } = planned;
    const plan = planWithCheckpoint(planned);
    const scope = isCompose(post.set) ? this.store.readNow((view) => updateScope(view, run.caller, post, plan, objects)) : undefined;
    const before = held.record.written;
    if (scope !== undefined && scope.obstacle === undefined)
      request.update = { plan, objects, scope, before, stopped: post.stopped ?? [], keepsFailure: post.no_rollback === true };
    const isOutdated = request.update === undefined && (scope !== undefined || order.goesDown === true);
    request.job = { ...order, plan: request.update?.plan ?? planned.plan, objects, before, volumes, isOutdated };
  }

  private async claim(run: Run, held: HeldStack, { post, facts, goesDown, plan, objects }: Job): Promise<void> {
    if (facts.keepsVolumes) await this.records.keepProtection(held);
    await this.records.beforeChanges(run, held, plan, objects);
    const isFromFiles = isCompose(post.set) && !goesDown && !facts.isPartial;
    if (isFromFiles && (post.source || plan.changes.length > 0)) await recordSource(run, held, post.source ?? null);
  }

  private async change(run: Run, { post, plan, objects }: Job, capture: Capture | undefined): Promise<void> {
    if (capture !== undefined) return update(run, plan, capture);
    let count = 0;
    const onMade = (change: ApplyChange): void => {
      run.made(change);
      run.progress(`Applying: ${++count} of ${plan.changes.length}`);
    };
    await run.steps.follow(plan, onMade, isCompose(post.set) ? batchesOf(plan.changes, objects, this.thisMember.isClustered) : undefined);
  }

  private async trial(run: Run, held: HeldStack, { post, plan, objects }: Job, capture: Capture | undefined): Promise<void> {
    if (capture !== undefined) {
      // A service outside the gate may be unwell because it cannot reach those behind it.
      const working = capture.working
        .filter((name) => capture.checkpoint.gate?.names.includes(name) ?? true)
        .filter((name) => !capture.waiting.some(({ object }) => object.name === name));
      return awaitServices(run, plan, objects, working);
    }
    const applications = isCompose(post.set) ? objects.filter((one) => this.isApplication(one)) : [];
    const others = objects.filter((one) => !applications.includes(one));
    await awaitStarted(run, plan, applications, post.wait_timeout ?? 0);
    if (post.wait_timeout) await awaitServices(run, plan, others, []);
    await awaitUnproven(run, held, objects);
  }

  private isApplication({ kind, project, name }: ApplyObject): boolean {
    return kind === 'instance' && isApplication(this.store.readNow((view) => findInstance(view, project, name))?.config ?? {});
  }

  private async conclude(run: Run, held: HeldStack, job: Job): Promise<void> {
    const { post, facts, objects } = job;
    // No file has described these objects, so the set owns no more than before.
    if (facts.isPartial) return this.records.save(held, job.before);
    const moved = job.volumes
      .filter((one) => one.hasMoved && !objects.some((other) => objectUrl(other) === objectUrl(one)))
      .filter(({ id }) => this.store.readNow((view) => findVolumeById(view, id)) !== undefined);
    const isPruned = post.prune && facts.keepsVolumes !== true;
    await this.records.afterChanges(run, held, objects, { moved, isPruned });
    if (post.delete_sources || (isPruned && objects.length === 0)) await deleteSources(run, held);
    if (isPruned && objects.length === 0) await held.workflow.transaction((tx) => deletePolicy(tx, held.record.id));
    if (isPruned) for (const one of moved) run.note(`The ${applyTitle(one)} stays, because it was moved or renamed`);
  }
}

const firstDeletionOf = ({ changes }: ApplyPlan): number => changes.findLastIndex(({ action }) => action !== 'delete') + 1;

/** Makes the changes that a rollback can take back. */
async function update(run: Run, plan: ApplyPlan, capture: Capture): Promise<void> {
  await run.steps.prepare(plan.prepare ?? []);
  const changes = plan.changes.slice(0, firstDeletionOf(plan));
  for (const [index, change] of changes.entries()) {
    run.progress(`Updating ${applyTitle(change)}`);
    await run.steps.carryOut(change);
    await startRestarted(run, capture, startedBy(changes.slice(index + 1)));
  }
}

async function prune(run: Run, { plan }: Update): Promise<void> {
  for (const change of plan.changes.slice(0, firstDeletionOf(plan))) run.made(change);
  await run.steps.follow({ changes: plan.changes.slice(firstDeletionOf(plan)) }, run.made);
}
