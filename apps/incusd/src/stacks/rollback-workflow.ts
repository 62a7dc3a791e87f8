import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ROLLBACK_ADVICE } from './apply/apply-workflow.js';
import type { HeldStack } from '../projects/stacks/held-stack.js';
import { inStage, type StackStep, type StackWorkflowKind, StackWorkflows } from './apply/run/stack-workflows.js';
import type { Run } from '../projects/stacks/stack-operations.js';
import { isRecent } from './apply/updates/checkpoint-objects.js';
import { armedOf, isRestored, pendingStepOf, ROLLBACK_STEPS, rollbackPointOf } from './apply/updates/checkpoint-record.js';
import { type RollbackState, StackRollback } from './apply/updates/stack-rollback.js';
import { clock } from '../core/clock.js';
import { requireSameStack, type StackRef } from './stack-ref.js';
import { StoreOf } from '../core/store.port.js';
import { restoreForwards, rewindForwards } from './apply/service-forwards.js';

interface State extends RollbackState {
  /** Set once the rollback is decided. */
  readonly beganAt?: string;
}

interface Request extends StackRef {
  /** The report of a rollback whose services do not work. */
  failure?: string;
}

/** `incus stack rollback`. A rollback has no undo, so a recovery finishes it. */
@Injectable()
export class RollbackWorkflow {
  readonly kind: StackWorkflowKind<State, Request>;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(StackWorkflows) private readonly workflows: StackWorkflows,
    @Inject(StackRollback) private readonly rollback: StackRollback,
  ) {
    const effects = ROLLBACK_STEPS.map(
      (name): StackStep<State, Request> => ({
        name,
        async do(run, held, request) {
          const report = await rollback.take(name, run, held);
          if (report === undefined) return;
          if (held.workflow.state.problems === undefined) run.note(report);
          else request.failure = report;
        },
        recover: (run, held) => rollback.take(name, run, held),
      }),
    );
    const kind = workflows.define<State, Request>('stack-rollback', ROLLBACK_ADVICE, [
      {
        name: 'plan',
        isPreparation: true,
        do: (run, held, stack) => this.plan(run, held, stack),
      },
      ...inStage<State, Request>('restore', [
        {
          name: 'check',
          do: (run, held) => this.decide(run, held),
          recover: (run, held) => this.decideAgain(run, held),
        },
        ...effects,
      ]),
    ]);
    this.kind = { ...kind, recoversForwards: true };
  }

  /** @throws Also if the rollback is complete, but a service does not work */
  async run(run: Run, stack: StackRef): Promise<void> {
    const record = await this.store.read((view) => findStack(view, run.caller.project, stack.set));
    const point = record && rollbackPointOf(record.checkpoints);
    const request: Request = { ...stack };
    await this.workflows.run(this.kind, run, stack.set, request);
    await restoreForwards(this.store, run, stack.set);
    if (record !== undefined && point?.snapshot === stack.snapshot) await rewindForwards(this.store, run, record.id, point.forwards ?? []);
    if (request.failure !== undefined) throw new Error(request.failure);
  }

  private async plan(run: Run, held: HeldStack<State>, stack: StackRef): Promise<void> {
    requireSameStack(stack, held);
    const { checkpoints } = held.record;
    const isAlmostDone = isRestored(checkpoints) || pendingStepOf(checkpoints) === 'restore-paths';
    await this.rollback.clearAway(run, held, { acceptsLoss: true });
    if (isAlmostDone) return run.note('The interrupted rollback is finished');
    const checkpoint = rollbackPointOf(held.record.checkpoints);
    if (checkpoint === undefined)
      throw invalid('The stack has no update to roll back, or its project allowed no snapshots. To change it, apply the earlier file');
    if (checkpoint.snapshot !== stack.snapshot)
      throw new Fault('precondition', 'Nothing was changed. The stack was updated or rolled back since you looked at it');
    await held.workflow.save({ beganAt: clock.timestamp(), keepsPolicy: stack.rewindsPolicy !== true });
  }

  private decide(run: Run, held: HeldStack<State>): Promise<void> {
    const checkpoint = held.workflow.state.beganAt === undefined ? undefined : rollbackPointOf(held.record.checkpoints);
    return this.rollback.decide(run, held, checkpoint, { savesRoots: true });
  }

  private decideAgain(run: Run, held: HeldStack<State>): Promise<void> {
    const checkpoint = isRecent(held.workflow.state.beganAt) ? armedOf(held.record.checkpoints) : undefined;
    return this.rollback.decide(run, held, checkpoint, { savesRoots: true });
  }
}
