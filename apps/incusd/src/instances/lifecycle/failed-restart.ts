import { Fault, publicMessageOf } from '@incus/base/fault.js';

/**
 * For work that stopped an instance and then failed: starts the instance again.
 * @returns The error to throw. It also says if the instance stays stopped, and why.
 */
export async function afterRestart(failure: unknown, start: Promise<void>): Promise<unknown> {
  try {
    await start;
    return failure;
  } catch (error) {
    const message = `${publicMessageOf(failure)}. The instance is stopped, because it failed to start again: ${publicMessageOf(error)}`;
    return new Fault(failure instanceof Fault ? failure.kind : 'internal', message, {}, { cause: failure });
  }
}
