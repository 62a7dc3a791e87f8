import type { Instance } from '@incus/api/instances/instance.js';
import { ApiError } from '@incus/client/api-error.js';
import { Cell } from '../../../api/cell.js';
import { client } from '../../../api/client.js';
import type { InstanceName } from '../../../api/instance-summaries.js';
import { messageOf } from '../../../text/format.js';
import { instanceUrl, isRunning } from '../power.js';

export type SessionState =
  { readonly phase: 'connecting' | 'connected' | 'reconnecting' } | { readonly phase: 'ended'; readonly error?: unknown };

/** Runs a session until it ends. It calls `onConnected`, and stops when `signal` aborts. */
export type Connect = (context: {
  readonly force: boolean;
  readonly signal: AbortSignal;
  readonly onConnected: () => void;
}) => Promise<void>;

const RETRY_MS = 1000;
/** In a row, while the instance runs. */
const FAILURES_MAX = 5;

/** Whether a different client has the console. */
export const isTaken = (error: unknown): boolean => /already (connected|in use)|force/i.test(messageOf(error));

/** The sessions of one terminal or screen, one after the other. */
export class GuestConnection {
  readonly state = new Cell<SessionState>({ phase: 'connecting' });
  private current = new AbortController();

  /** @param followed If given, a session that ends is followed by a new one as soon as this instance runs. */
  constructor(
    private readonly connect: Connect,
    private readonly followed?: InstanceName,
  ) {}

  /** @param force Takes a console from the client that has it. */
  start(force = false): void {
    this.stop();
    this.current = new AbortController();
    const { signal } = this.current;
    const show = (state: SessionState): void => void (signal.aborted || this.state.set(state));
    show({ phase: 'connecting' });
    this.run(force, signal, show).then(
      () => show({ phase: 'ended' }),
      (error: unknown) => show({ phase: 'ended', error }),
    );
  }

  stop(): void {
    this.current.abort();
    this.state.set({ phase: 'ended' });
  }

  private async run(isForced: boolean, signal: AbortSignal, show: (state: SessionState) => void): Promise<void> {
    let failures = 0;
    const onConnected = (): void => {
      failures = 0;
      show({ phase: 'connected' });
    };
    for (let force = isForced; ; force = false) {
      const session = new AbortController();
      failures++;
      try {
        await this.connect({ force, signal: AbortSignal.any([signal, session.signal]), onConnected });
      } catch (error) {
        if (this.followed === undefined || isTaken(error) || failures >= FAILURES_MAX) throw error;
      } finally {
        session.abort();
      }
      if (this.followed === undefined || failures >= FAILURES_MAX) return;
      show({ phase: 'reconnecting' });
      await untilRunning(this.followed, signal);
    }
  }
}

/** Outlasts an outage. @throws ApiError if the instance is gone */
async function untilRunning(instance: InstanceName, signal: AbortSignal): Promise<void> {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    signal.throwIfAborted();
    try {
      if (isRunning((await client.get<Instance>(instanceUrl(instance), { signal })).value)) return;
    } catch (error) {
      if (error instanceof ApiError && error.status < 500) throw error;
    }
  }
}
