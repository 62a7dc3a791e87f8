import { Inject, Injectable } from '@nestjs/common';
import { deleteSetIfEmpty, findAppliedSet, insertAppliedSet } from '@incus/db/repositories/projects/applied-sets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { hasStackFiles } from '@incus/db/repositories/projects/stack-revisions.repository.js';
import { setIdOf } from '@incus/db/repositories/workflows/workflow-record.js';
import { StoreOf } from '../../../core/store.port.js';
import type { Workflow, WorkflowKind } from '../../../core/workflows/workflow-kind.js';
import { Workflows } from '../../../core/workflows/workflows.js';
import { HeldSet } from '../../../projects/sets/held-set.js';
import { type Run, StackOperations } from '../../../projects/sets/stack-operations.js';

export type SetTask = (run: Run, held: HeldSet) => Promise<void>;

/** See `WorkflowStep`. */
interface SetStep<State, Request> {
  readonly name: string;
  readonly isPreparation?: true;
  readonly do: (run: Run, held: HeldSet<State>, request: Request) => Promise<void>;
  readonly undo?: (run: Run, held: HeldSet<State>) => Promise<unknown>;
  readonly recover?: (run: Run, held: HeldSet<State>) => Promise<unknown>;
}

export type SetWorkflowKind<State, Request> = WorkflowKind<Partial<State>, Run, Request>;

/** Defines and runs the workflows that hold a set. Their state begins empty. */
@Injectable()
export class SetWorkflows {
  /** For work that has no undo, such as the start of a stack. */
  readonly task = this.define<unknown, SetTask>('set-task', 'Run the command again', [
    { name: 'run', do: (run, held, work) => work(run, held) },
  ]);

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(StackOperations) private readonly operations: StackOperations,
  ) {}

  define<State, Request>(
    name: string,
    advice: string,
    steps: readonly SetStep<Partial<State>, Request>[],
  ): SetWorkflowKind<State, Request> {
    return {
      name,
      advice,
      recoveryTitle: 'Recovering stack',
      steps: steps.map(({ undo, recover, ...step }) => ({
        ...step,
        do: (workflow, request) => step.do(workflow.context, this.heldBy(workflow), request),
        undo: undo && ((workflow) => undo(workflow.context, this.heldBy(workflow))),
        recover: recover && ((workflow) => recover(workflow.context, this.heldBy(workflow))),
      })),
      recoveryContext: (daemon, operation) => this.operations.runOf(daemon, operation),
      onEnd(tx, objects) {
        if (!hasStackFiles(tx, setIdOf(objects))) deleteSetIfEmpty(tx, setIdOf(objects));
      },
    };
  }

  /** Waits until no other workflow has the set. */
  run<State, Request>(kind: SetWorkflowKind<State, Request>, run: Run, set: string, request: NoInfer<Request>): Promise<void> {
    const { project, signal } = run.caller;
    return this.workflows.run(kind, {
      project,
      signal,
      request,
      state: {},
      context: run,
      operation: run.operation.id,
      objects: (tx) => [{ type: 'set', id: (findAppliedSet(tx, project, set) ?? insertAppliedSet(tx, project, set)).id }],
      onWait: () => run.progress('Waiting for a different run'),
    });
  }

  private heldBy<State>(workflow: Workflow<State, Run>): HeldSet<State> {
    workflow.context.checkStepsWith(() => workflow.check());
    return new HeldSet(this.store, workflow);
  }
}
