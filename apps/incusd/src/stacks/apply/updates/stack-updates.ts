import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import type { StackStep } from '../run/stack-workflows.js';
import { type Capture, CheckpointInstant, type Update } from './checkpoint-instant.js';
import { isRecent } from './checkpoint-objects.js';
import { armedOf, ROLLBACK_STEPS, type RollbackStepName, storeArmed } from './checkpoint-record.js';
import { CheckpointTasks } from './checkpoint-tasks.js';
import { type RollbackState, StackRollback } from './stack-rollback.js';

export interface UpdateState extends RollbackState {
  /** Tells its checkpoint from that of an earlier update, which was interrupted. */
  readonly snapshot?: string;
  readonly keepsFailure?: boolean;
}

/** What the steps of a checkpoint need of a run. */
export interface Updating {
  /** Set if the run takes a checkpoint. */
  update?: Update | undefined;
  capture?: Capture;
}

type Held = HeldStack<UpdateState>;
type Step = StackStep<UpdateState, Updating>;

const FIRST_CLEAN_UP = ROLLBACK_STEPS.indexOf('resume-writers');

/** Updates a stack whole or not at all, with its data (decision 83). */
@Injectable()
export class StackUpdates {
  constructor(
    @Inject(StackRollback) private readonly rollback: StackRollback,
    @Inject(CheckpointInstant) private readonly instant: CheckpointInstant,
    @Inject(CheckpointTasks) private readonly tasks: CheckpointTasks,
  ) {}

  /** They take the checkpoint. Their undo resumes the services and deletes it, also at the end of a rollback. */
  get checkpointSteps(): Step[] {
    const captures = Object.entries(this.instant.steps).map(
      ([name, work]): Step => ({
        name,
        do: async (run, held, { capture }) => capture && (await work(run, held, capture).catch(failCheckpoint)),
      }),
    );
    return [
      ...this.undoing(ROLLBACK_STEPS.slice(FIRST_CLEAN_UP)),
      { name: 'examine', do: (run, held, updating) => this.examine(run, held, updating) },
      ...captures,
    ];
  }

  /** After them a failure restores the checkpoint. */
  get armingSteps(): Step[] {
    return [
      ...this.undoing(ROLLBACK_STEPS.slice(0, FIRST_CLEAN_UP)),
      {
        name: 'arm',
        do: async (_, held, { capture }) => capture && (await storeArmed(held, capture.checkpoint)),
        undo: (run, held) => this.decide(run, held, { isRecovery: false }),
        recover: (run, held) => this.decide(run, held, { isRecovery: true }),
      },
    ];
  }

  /** See `StackRollback.clearAway`. */
  clearAway(run: Run, held: HeldStack, options?: { readonly acceptsLoss: boolean }): Promise<void> {
    return this.rollback.clearAway(run, held, options);
  }

  /**
   * After a run that has succeeded: its checkpoint, or that of an interrupted one, replaces the earlier ones.
   * @param isOutdated The run has updated services without a checkpoint, so no earlier one restores them all.
   */
  async close(run: Run, held: HeldStack, { isOutdated }: { readonly isOutdated: boolean }): Promise<void> {
    const { open, last, rest } = held.record.checkpoints;
    if (open === undefined && (!isOutdated || (last ?? rest) === undefined)) return;
    const kept = isOutdated ? undefined : open;
    // A rollback on request restores all data.
    await held.update({ checkpoints: { last: kept && { ...kept, keeps: undefined, gate: undefined } } });
    for (const one of [open, last, rest]) if (one !== undefined && one !== kept) await this.tasks.discard(run, held, one);
  }

  /** A workflow is undone from its last step to its first. */
  private undoing(names: readonly RollbackStepName[]): Step[] {
    return names.toReversed().map((name) => ({ name, undo: (run, held) => this.rollback.take(name, run, held) }));
  }

  private async examine(run: Run, held: Held, updating: Updating): Promise<void> {
    const { update } = updating;
    if (update === undefined) return;
    await held.holdMembers();
    await this.close(run, held, { isOutdated: false });
    run.progress('Taking snapshots');
    updating.capture = await this.instant.prepare(run, held, update).catch(failCheckpoint);
    await held.workflow.save({ snapshot: updating.capture.checkpoint.snapshot, keepsFailure: update.keepsFailure });
  }

  /** @returns For people, if the failure stays. */
  private async decide(run: Run, held: Held, { isRecovery }: { readonly isRecovery: boolean }): Promise<string | undefined> {
    const armed = armedOf(held.record.checkpoints);
    const own = armed?.snapshot === held.workflow.state.snapshot ? armed : undefined;
    if (own !== undefined && held.workflow.state.keepsFailure) {
      await storeArmed(held, { ...own, unproven: [...own.changed.map(({ name }) => name), ...own.added] });
      await this.close(run, held, { isOutdated: false });
      return 'The stack was not rolled back, and some services may be stopped. Run "incus stack rollback", or apply again. A further update replaces the rollback point';
    }
    const isTooLate = isRecovery && !isRecent(own?.createdAt);
    await this.rollback.decide(run, held, isTooLate ? undefined : own, { savesRoots: isRecovery });
    return undefined;
  }
}

function failCheckpoint(error: unknown): never {
  throw new Error(`Nothing was changed. Failed to make the rollback point: ${messageOf(error)}`, { cause: error });
}
