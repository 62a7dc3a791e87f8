import { answerFor } from '../http/fault.filter.js';
import { type Operation, RefusedWork } from './operation.js';

/** The error that a client gets when it waits for a failed operation. */
export interface FailureAnswer {
  readonly status: number;
  readonly message: string;
}

/** Once the request itself was accepted, whatever is wrong counts as a failure of the work. */
const REFUSALS: ReadonlySet<number> = new Set([400, 409]);

export function failureAnswerOf({ failure }: Operation): FailureAnswer | undefined {
  if (failure === undefined) return undefined;
  const { status, message } = answerFor(failure);
  return { status: REFUSALS.has(status) && !(failure instanceof RefusedWork) ? 500 : status, message };
}
