/**
 * The checkpoints in the row of a stack. The row outlasts a workflow, which a new command can replace, so it says where the way back
 * resumes. The previous release shares these fields during an upgrade, and no other file knows them.
 */
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { findInstanceById, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Checkpoint, Checkpoints } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';

/** In their order. An update that fails before its first change takes only the last three. */
export const ROLLBACK_STEPS = [
  'stop-services',
  'rescue',
  'delete-added',
  'restore-snapshots',
  'restore-paths',
  'set-aside',
  'restore-records',
  'resume-writers',
  'start-services',
  'discard',
] as const;

export type RollbackStepName = (typeof ROLLBACK_STEPS)[number];

const store = (held: HeldStack, changes: Checkpoints): Promise<void> =>
  held.update({ checkpoints: { ...held.record.checkpoints, ...changes } });

/** Before its first snapshot, so that a crash leaves nothing unknown. */
export const storeIncomplete = (held: HeldStack, checkpoint: Checkpoint): Promise<void> =>
  store(held, { open: { ...checkpoint, phase: 'taking' } });

/** From here on the stack may be neither version, which a crash must not hide. */
export function storeArmed(held: HeldStack, checkpoint: Checkpoint): Promise<void> {
  const { last, rest } = held.record.checkpoints;
  const unlessSame = (one?: Checkpoint): Checkpoint | undefined => (one?.snapshot === checkpoint.snapshot ? undefined : one);
  return store(held, { last: unlessSame(last), rest: unlessSame(rest), open: { ...checkpoint, phase: 'taken' } });
}

/** The jobs that had succeeded count as completed again, because their former version and its result are back. */
export async function storeRestored(held: HeldStack, checkpoint: Checkpoint): Promise<void> {
  await held.workflow.transaction(async (tx) => {
    for (const id of checkpoint.completed ?? [])
      if (findInstanceById(tx, id)?.config['volatile.last_state.power'] === 'STOPPED')
        patchInstanceConfig(tx, id, { [EXIT_STATUS_KEY]: '0' });
  });
  await held.update({
    written: { ...held.record.written, ...checkpoint.written },
    checkpoints: { ...held.record.checkpoints, open: { ...checkpoint, phase: 'restored' } },
  });
}

/** Of the update or rollback that is under way, or was interrupted, once it has all its snapshots. */
export const armedOf = ({ open }: Checkpoints): Checkpoint | undefined => (open?.phase === 'taken' ? open : undefined);

export const isRestored = ({ open }: Checkpoints): boolean => open?.phase === 'restored';

/** What `incus stack rollback` returns to. */
export const rollbackPointOf = (checkpoints: Checkpoints): Checkpoint | undefined =>
  armedOf(checkpoints) ?? checkpoints.rest ?? checkpoints.last;

/** The step from which any command must finish the way back. Undefined if nothing is open, or a rollback needs a decision. */
export function pendingStepOf({ open }: Checkpoints): RollbackStepName | undefined {
  if (open === undefined) return undefined;
  if (open.phase !== 'taken') return 'resume-writers';
  return open.restoring === undefined ? undefined : 'restore-paths';
}
