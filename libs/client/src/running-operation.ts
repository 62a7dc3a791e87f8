import { isFinalStatus } from '@incus/api/values/envelope.js';
import type { Operation } from '@incus/api/server/operation.js';
import { ApiError, ConnectError, OperationError } from './api-error.js';
import type { EventStream } from './event-stream.js';
import type { CallOptions, Query, Versioned } from './calls.js';
import { path } from './calls.js';
import type { WebSocketConnection } from './websocket.js';
import { expiredOperation, hasExpired } from './expired-operation.js';

/** What an operation needs of the client that started it. */
export interface OperationClient {
  readonly options?: { readonly onWarning?: ((text: string) => void) | undefined };
  get<T>(url: string, options?: CallOptions): Promise<Versioned<T>>;
  delete(url: string): Promise<void>;
  websocket(url: string, query?: Query): Promise<WebSocketConnection>;
}

/** Background work on the server, as this client sees it. */
export class RunningOperation {
  constructor(
    private readonly client: OperationClient,
    private latest: Operation,
    private readonly stream?: EventStream,
  ) {}

  get id(): string {
    return this.latest.id;
  }

  /** The newest state seen: from the request, an event, or wait(). */
  get state(): Operation {
    return this.latest;
  }

  /** File descriptors of exec and console: secrets of their websockets by name. */
  get fds(): Readonly<Record<string, string>> {
    return (this.latest.metadata?.['fds'] ?? {}) as Record<string, string>;
  }

  /** Needs the event stream given when the operation was started; without one nobody is called. */
  onUpdate(handler: (operation: Operation) => void): () => void {
    if (this.stream === undefined) return () => undefined;
    return this.stream.onOperation(this.id, (operation) => {
      this.latest = operation;
      handler(operation);
    });
  }

  /**
   * Waits for the end, however long it takes, and returns the final state.
   *
   * @throws OperationError with the server's text when the work failed; ApiError when nothing more than that text is known.
   */
  async wait(signal?: AbortSignal): Promise<Operation> {
    if (!isFinalStatus(this.latest.status_code)) await this.waitForEnd(signal);
    if (this.latest.err !== '') throw new OperationError(this.latest.err, this.latest);
    const warning = this.latest.metadata?.['x_warning'];
    if (typeof warning === 'string') this.client.options?.onWarning?.(warning);
    return this.latest;
  }

  private async waitForEnd(signal?: AbortSignal): Promise<void> {
    try {
      this.latest = (await this.client.get<Operation>(path`/1.0/operations/${this.id}/wait`, { query: { timeout: -1 }, signal })).value;
    } catch (error) {
      if (error instanceof ConnectError && !error.message.includes('may have succeeded'))
        throw new ConnectError(`${error.message}. The operation had begun, and may have succeeded`, { cause: error });
      if (!(error instanceof ApiError)) throw error;
      if (hasExpired(error)) {
        // An event may already have delivered the result, with all of its metadata.
        if (!isFinalStatus(this.latest.status_code)) this.latest = await expiredOperation(this.client, this.id, signal);
        return;
      }
      // A failure is answered by its text alone. What else there is to know about it (the exit code of a command) can
      // be had for a few seconds more, and newer servers send it with the failure.
      const state = await this.client.get<Operation>(path`/1.0/operations/${this.id}`, { signal }).catch(() => undefined);
      const ended = state?.value ?? (error.envelope?.metadata as Operation | null | undefined);
      if (!ended || !isFinalStatus(ended.status_code)) throw error;
      this.latest = ended;
    }
  }

  async cancel(): Promise<void> {
    await this.client.delete(path`/1.0/operations/${this.id}`);
  }

  websocket(secret: string): Promise<WebSocketConnection> {
    return this.client.websocket(path`/1.0/operations/${this.id}/websocket`, { secret });
  }
}
