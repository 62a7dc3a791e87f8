import { conflict, Fault, messageOf } from '@incus/base/fault.js';

const MOVED = 'The instance has moved to another member';

/**
 * For a request that finds its instance gone to a different member, and has changed nothing. `core/http/repeated-requests.ts` sends it again.
 * @param move Resolves when the move has ended, which includes the start on the new member.
 */
export const instanceMoved = (move: Promise<unknown> = Promise.resolve()): Fault => conflict(MOVED, { instanceMove: move });

/** @returns Undefined unless the error comes from {@link instanceMoved}. */
export function moveOf(error: unknown): Promise<unknown> | undefined {
  const move = error instanceof Fault ? error.detail['instanceMove'] : undefined;
  return move instanceof Promise ? move : undefined;
}

/** Recognizes {@link instanceMoved} of a different member, of which only the text arrives. */
export const reportsMove = (error: unknown): boolean => messageOf(error).includes(MOVED);
