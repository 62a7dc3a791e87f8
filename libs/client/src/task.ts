import { isFinalStatus } from '@incus/api/values/envelope.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { IncusClient } from './incus-client.js';
import type { RunningOperation } from './running-operation.js';

export interface TaskOptions {
  /** Gives up: the request, or the work itself where the server can stop it. */
  readonly signal?: AbortSignal | undefined;
  /** Called for every change of the work's state, its progress among them (`metadata`). */
  readonly onUpdate?: ((operation: Operation) => void) | undefined;
}

/**
 * Work on the server. `await` it for its end and result; `started` is there sooner, with a handle on the work.
 *
 * The request is sent at once. A task that nobody awaits goes on by itself, and nobody hears how it ended.
 */
export class Task<T = Operation> implements PromiseLike<T> {
  /** Rejects when the server does not accept the work. */
  readonly started: Promise<RunningOperation>;
  private outcome: Promise<T> | undefined;

  /** @param start Sends the request. */
  constructor(
    client: IncusClient,
    start: () => Promise<RunningOperation>,
    private readonly resultOf: (done: Operation) => T | Promise<T>,
    private readonly options: TaskOptions = {},
  ) {
    this.started = options.onUpdate === undefined ? start() : startReported(client, start, options.onUpdate);
  }

  then<Done = T, Failed = never>(
    onDone?: ((value: T) => Done | PromiseLike<Done>) | null,
    onFailed?: ((reason: unknown) => Failed | PromiseLike<Failed>) | null,
  ): Promise<Done | Failed> {
    this.outcome ??= this.finish();
    return this.outcome.then(onDone, onFailed);
  }

  /** Asks the server to stop the work; it refuses where it cannot. */
  async cancel(): Promise<void> {
    await (await this.started).cancel();
  }

  private async finish(): Promise<T> {
    const operation = await this.started;
    const { signal } = this.options;
    try {
      return await this.resultOf(await operation.wait(signal));
    } catch (error) {
      // Most work cannot be stopped. It goes on then; we wait no longer.
      if (signal?.aborted) await operation.cancel().catch(() => undefined);
      throw error;
    }
  }
}

/** Listens before it asks and until the end, so that no state is missed. */
async function startReported(
  client: IncusClient,
  start: () => Promise<RunningOperation>,
  onUpdate: (operation: Operation) => void,
): Promise<RunningOperation> {
  const events = await client.events({ types: ['operation'] });
  let id: string | undefined;
  // The first events may come before the answer that says which are ours.
  const early: Operation[] = [];
  const report = (state: Operation): void => {
    if (state.id !== id) return;
    if (isFinalStatus(state.status_code)) events.close();
    onUpdate(state);
  };
  events.on('event', (event) => {
    const state = event.metadata as Operation;
    if (id === undefined) early.push(state);
    else report(state);
  });
  try {
    const operation = await start();
    ({ id } = operation);
    for (const state of early.splice(0)) report(state);
    return operation;
  } catch (error) {
    events.close();
    throw error;
  }
}
