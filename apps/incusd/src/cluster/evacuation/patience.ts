import { Fault } from '@incus/base/fault.js';
import { retrying } from '../../core/retries.js';

/** A new leader is there after a second or two; a majority that is gone for longer is somebody else's trouble. */
const PATIENCE_MS = 60_000;
const PAUSE_MS = 500;

/**
 * Repeats what the database could not do just now: work that has begun is not given up because the leader changed.
 * @throws Whatever `work` throws that is not `unavailable`, or that after a minute.
 */
export function patiently<T>(work: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + PATIENCE_MS;
  const isTransient = (error: unknown): boolean => error instanceof Fault && error.kind === 'unavailable';
  return retrying(work, (error) => (isTransient(error) && performance.now() <= deadline ? PAUSE_MS : undefined));
}
