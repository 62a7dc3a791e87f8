import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { TaskPlan } from '@incus/api/server/task.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import type { WorkflowKind } from '../../core/workflows/workflow-kind.js';
import { Workflows } from '../../core/workflows/workflows.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import type { Task } from './task.js';

/** Others go on creating things during a task, and a further round takes those. */
const ROUNDS_MAX = 3;
const ADVICE = 'Run the command again: it goes on with what is left';

export type TaskPlanner = (caller: Caller) => Promise<Task>;

const listOf = (lines: readonly string[]): string => lines.map((line) => `\n  ${line}`).join('');

/** Plans a task and takes its steps, until a new plan has none. One task runs at a time in the cluster. */
@Injectable()
export class TaskRunner {
  readonly kind: WorkflowKind<object, Run, TaskPlanner> = {
    name: 'task',
    recoveryTitle: 'Ending an interrupted task',
    advice: ADVICE,
    recoveryContext: (daemon, operation) => this.runs.runOf(daemon, operation),
    steps: [
      {
        name: 'run',
        do: (workflow, planner) => this.takeRounds(workflow.context, planner, () => workflow.check()),
        recover: () => Promise.resolve(ADVICE),
      },
    ],
  };

  constructor(
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(StackOperations) private readonly runs: StackOperations,
  ) {}

  async plan(caller: Caller, planner: TaskPlanner): Promise<TaskPlan> {
    const { steps, notes, obstacles } = await planner(caller);
    return { steps: steps.flatMap(({ lines }) => lines), notes, obstacles };
  }

  /** @throws Fault `invalid` with the obstacles */
  async begin(caller: Caller, description: string, planner: TaskPlanner): Promise<Operation> {
    const { obstacles } = await this.plan(caller, planner);
    if (obstacles.length > 0) throw invalid(`Nothing was changed. Settle this first:${listOf(obstacles)}`);
    return this.runs.begin(caller, { description, isConfidential: true }, (run) =>
      this.workflows.run(this.kind, {
        project: DEFAULT_PROJECT,
        signal: run.caller.signal,
        objects: () => [{ type: 'task', id: 0 }],
        onWait: () => run.progress('Waiting for a different task'),
        state: {},
        context: run,
        request: planner,
      }),
    );
  }

  private async takeRounds(run: Run, planner: TaskPlanner, check: () => void): Promise<void> {
    run.checkStepsWith(check);
    for (let round = 0; ; round++) {
      const { steps, obstacles } = await planner(run.caller);
      if (obstacles.length > 0) throw invalid(`Settle this first:${listOf(obstacles)}\n${ADVICE}`);
      if (steps.length === 0) return;
      if (round === ROUNDS_MAX) throw invalid(`This is still to do:${listOf(steps.flatMap(({ lines }) => lines))}\n${ADVICE}`);
      for (const { lines, make } of steps) {
        check();
        if (run.caller.signal.aborted) throw invalid(`The task was cancelled. ${ADVICE}`);
        run.progress(lines[0] ?? '');
        await make(run).catch((cause: unknown) => {
          const step = lines.length === 1 ? `The step was: ${lines[0]}\n` : '';
          throw new Fault('internal', `${messageOf(cause)}\n${step}${ADVICE}`, EVERYDAY, { cause });
        });
      }
    }
  }
}
