import type { Operation } from '@incus/api/server/operation.js';
import { messageOf } from '@incus/base/fault.js';
import { hasStatus } from '@incus/client/api-error.js';
import type { EventStream } from '@incus/client/event-stream.js';
import type { CallOptions, IncusClient } from '@incus/client/incus-client.js';
import type { RunningOperation } from '@incus/client/running-operation.js';
import type { Progress } from '../output/progress.js';

/** Interrupts until we leave although the work goes on. */
const INTERRUPTS_MAX = 3;
const WARNING_MS = 5000;

/** Opens the event stream that progress needs; nothing when nobody looks, or when the server does not let us. */
export async function eventsFor(client: IncusClient, progress: Progress): Promise<EventStream | undefined> {
  if (!progress.visible) return undefined;
  try {
    return await client.events({ types: ['operation'] });
  } catch (error) {
    if (hasStatus(error, 403)) return undefined; // not ours to see, the work itself may be
    throw error;
  }
}

interface OperationRequest {
  readonly method: string;
  readonly url: string;
  readonly body?: unknown;
  readonly options?: CallOptions;
}

/**
 * Starts background work and waits for its end, showing its progress. Ctrl-C cancels it.
 *
 * @throws OperationError when it fails.
 */
export async function runOperation(client: IncusClient, progress: Progress, request: OperationRequest, wait = waitFor): Promise<Operation> {
  let events: EventStream | undefined;
  try {
    events = await eventsFor(client, progress);
    const operation = await client.operation(request.method, request.url, request.body, { ...request.options, events });
    return await wait(operation, progress);
  } finally {
    events?.close();
    progress.done();
  }
}

/** Like runOperation(), for work that the server cannot cancel: Ctrl-C ends the client, and the work continues. */
export const watchOperation = (client: IncusClient, progress: Progress, request: OperationRequest): Promise<Operation> =>
  runOperation(client, progress, request, (operation) => operation.wait().finally(operation.onUpdate(progress.updateFrom)));

/** Waits for work that was started; Ctrl-C cancels it. The progress line is left to the caller to finish. */
export function waitFor(operation: RunningOperation, progress: Progress): Promise<Operation> {
  const stop = operation.onUpdate(progress.updateFrom);
  let interrupts = 0;
  return new Promise<Operation>((resolve, reject) => {
    const onInterrupt = (): void => {
      operation.cancel().then(
        () => reject(new Error('Remote operation canceled by user')),
        (error: unknown) => {
          interrupts++;
          if (interrupts >= INTERRUPTS_MAX)
            reject(new Error('User signaled us three times, exiting. The remote operation will keep running'));
          else progress.warn(`${messageOf(error)} (interrupt two more times to force)`, WARNING_MS);
        },
      );
    };
    process.on('SIGINT', onInterrupt);
    operation
      .wait()
      .then(resolve, reject)
      .finally(() => process.off('SIGINT', onInterrupt));
  }).finally(stop);
}
