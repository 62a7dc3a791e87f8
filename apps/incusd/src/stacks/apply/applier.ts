import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { type ApplyName, type ApplyObject, type ApplyRunPost, bareObject } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isStorable } from '@incus/api/server/stack-source.js';
import { latestRevisionOf } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { because } from '@incus/base/refusal.js';
import { isUnlimited } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { givenObjects } from './core/given-objects.js';
import { collectionUrl, markPrefix } from '../../projects/stacks/object-names.js';
import { mayRequest } from '../../projects/stacks/request-rights.js';
import { isCompose, objectsOfStacks } from '../../projects/stacks/stack-objects.js';
import type { HeldStack } from '../../projects/stacks/held-stack.js';
import { restoreForwards } from './service-forwards.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import { RunPlanner } from './run-planner.js';
import { StackRecords } from './stack-records.js';
import { StackWorkflows } from './run/stack-workflows.js';
import { ApplyWorkflow } from './apply-workflow.js';

/** `POST /1.0/x-apply`: decides whether the caller gets the set, and begins the workflow (decision 82). */
@Injectable()
export class Applier {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(RunPlanner) private readonly planner: RunPlanner,
    @Inject(ApplyWorkflow) private readonly applying: ApplyWorkflow,
    @Inject(StackWorkflows) private readonly workflows: StackWorkflows,
    @Inject(StackRecords) private readonly records: StackRecords,
  ) {}

  /** @throws Fault `invalid` for a malformed request */
  async begin(caller: Caller, post: ApplyRunPost): Promise<Operation> {
    const objects = givenObjects(post, caller.project);
    requireStorable(post);
    const hasProject = (await this.store.read((view) => findProject(view, caller.project))) !== undefined;
    // Documents can name their projects, so the request's may be closed to the caller. Its sets and operations are then not the caller's.
    const isOpen = this.store.readNow((view) => mayRequest(view, caller, 'GET', bareObject('project', caller.project)));
    const project = isOpen ? caller.project : this.firstOpenProject(caller, objects);
    const isConfidential = isUnlimited(caller) && objects.some((one) => one.project !== project);
    return this.runs.begin(caller, { description: 'Applying files', project, isConfidential }, async (begun) => {
      const run = { ...begun, steps: begun.steps.withWaitTimeout(post.wait_timeout ?? 0) };
      if (isOpen && hasProject && this.mayChange(caller, post.set, objects)) return this.apply(run, post);
      // A caller who may change nothing keeps no run waiting. A project that the files create has no lock yet.
      const planned = await this.planner.pullAndPlan(run, post, {});
      if (isOpen && hasProject && planned.plan.changes.length > 0)
        throw new Fault('forbidden', 'Nothing was changed. To change a stack, you must be allowed to edit all its services');
      await run.steps.follow(planned.plan, run.made);
      if (isOpen && !hasProject && planned.plan.changes.length > 0)
        await this.workflows.run(this.workflows.task, run, post.set, (_, held) =>
          this.records.afterChanges(run, held, planned.objects, { moved: [], isPruned: false }),
        );
    });
  }

  private async apply(run: Run, post: ApplyRunPost): Promise<void> {
    const created: string[] = [];
    const made: Run['made'] = (change) => {
      if (change.kind === 'instance' && change.action === 'create') created.push(change.name);
      run.made(change);
    };
    await this.applying.run({ ...run, made }, post.set, async (held) => {
      this.requireRevision(held, post);
      return { post, facts: {} };
    });
    await restoreForwards(this.store, run, post.set, { created, isPruned: post.prune });
  }

  /** @throws Fault `precondition` */
  private requireRevision({ record }: HeldStack, { revision = 0 }: ApplyRunPost): void {
    const latest = this.store.readNow((view) => latestRevisionOf(view, record.id));
    if (revision !== 0 && revision !== latest)
      throw new Fault('precondition', `Nothing was changed. The stack has changed since you read revision ${revision}. Edit it again`);
  }

  /** @throws Fault `forbidden` */
  private firstOpenProject(caller: Caller, objects: readonly ApplyObject[]): string {
    const found = this.store.readNow((view) => objects.find((one) => one.project !== '' && mayRequest(view, caller, 'GET', one)));
    if (found === undefined)
      throw new Fault(
        'forbidden',
        `You have no access to project ${quote(caller.project)}`,
        because('forbidden', 'project', { label: 'Choose your project', flag: '--project PROJECT' }),
      );
    return found.project;
  }

  /** The lock of a stack also gives its checkpoints, which are of all its services. */
  private mayChange(caller: Caller, set: string, objects: readonly ApplyObject[]): boolean {
    return this.store.readNow((view) => {
      const marked = objectsOfStacks(view, markPrefix(caller.project, set));
      const mayEdit = (one: ApplyName): boolean => mayRequest(view, caller, 'PUT', one);
      if (isCompose(set) && !marked.filter(({ kind }) => kind === 'instance').every(mayEdit)) return false;
      return [...objects, ...marked].some((one) => mayEdit(one) || mayRequest(view, caller, 'POST', one, collectionUrl(one)));
    });
  }
}

/** @throws Fault `invalid` */
function requireStorable({ set, source }: ApplyRunPost): void {
  if (source && !isCompose(set)) throw invalid('Only a stack has a source');
  if (source && !isStorable(source)) throw invalid('The source has more than 1 MiB. Leave it out');
}
