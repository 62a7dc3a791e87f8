import { EGRESS_REASONS, type EgressCause, egressEntriesOf, type InstanceEgress, refusedService } from '@incus/api/instances/egress.js';
import { RUN_EXTENSION, type RunMessage, type RunReport, type RunRequest } from '@incus/api/instances/instance-run.js';
import type { IncusClient } from './incus-client.js';

const NAMED_REFUSALS_MAX = 10;
/** The list allows these, so no further entry would help. */
const FAILURES: readonly EgressCause[] = ['unresolved', 'dns-failed', 'server-refused', 'unreachable', 'no-instance'];

/** For a run whose command has failed. */
export async function warnOfRefusals({ options }: IncusClient, read: () => Promise<InstanceEgress>): Promise<void> {
  if (options.onWarning === undefined) return;
  // The command's result counts even if the caller may not see the refusals.
  const [state] = await Promise.allSettled([read()]);
  if (state.status === 'rejected') return;
  const { error } = state.value;
  const all = egressEntriesOf(state.value);
  const refused = all.filter(({ reason }) => !FAILURES.includes(reason));
  const named = refused.slice(0, NAMED_REFUSALS_MAX).map((one) => `${one.destination} (${refusedService(one)})`);
  const rest = refused.length > named.length ? ` and ${refused.length - named.length} more` : '';
  if (error !== '') options.onWarning(error);
  if (named.length > 0) options.onWarning(`The egress list refused ${named.join(', ')}${rest}`);
  for (const one of all.filter(({ reason }) => FAILURES.includes(reason)).slice(0, NAMED_REFUSALS_MAX))
    options.onWarning(`The egress list allows ${one.destination} (${refusedService(one)}), but it failed: ${EGRESS_REASONS[one.reason]}`);
}

export interface RunSessionOptions {
  /** Ends the run at once. */
  readonly signal?: AbortSignal | undefined;
  /** Gets what the server saw of the run, also before a rejection. */
  readonly onReport?: ((report: RunReport) => void) | undefined;
}

/** Earlier servers send no report. */
const NO_REPORT: RunReport = { expired: false, interrupted: false, oom_kills: 0 };

/** Creates an instance, and calls `use` when it is ready. The server deletes it afterwards, and also if this process dies. */
export async function withRunInstance<T>(
  client: IncusClient,
  request: { readonly source: unknown; readonly x_run: RunRequest },
  use: (instance: RunMessage) => Promise<T>,
  { signal, onReport }: RunSessionOptions = {},
): Promise<T> {
  // Other servers would ignore `x_run`, and keep the instance.
  await client.requireExtension(RUN_EXTENSION);
  signal?.throwIfAborted();
  const operation = await client.operation('POST', '/1.0/instances', request);
  const socket = await operation.websocket(operation.fds['control'] ?? '');
  const release = (): void => socket.terminate();
  const report = (isLost: boolean): void => {
    const seen = (operation.state.metadata?.['report'] as RunReport | undefined) ?? NO_REPORT;
    onReport?.({ ...seen, interrupted: seen.interrupted || isLost });
  };
  let isClosed = false;
  socket.on('close', () => (isClosed = true));
  const ready = new Promise<string | undefined>((resolve) => {
    for (const event of ['close', 'error'] as const) socket.on(event, () => resolve(undefined));
    socket.on('message', (data) => resolve(data.toString()));
  });
  signal?.addEventListener('abort', release);
  try {
    const message = signal?.aborted ? undefined : await ready;
    signal?.throwIfAborted();
    if (message === undefined) {
      await operation.wait(signal).finally(() => report(false));
      throw new Error('The run ended before its instance was ready');
    }
    const [used] = await Promise.allSettled([use(JSON.parse(message) as RunMessage)]);
    const closedEarly = isClosed;
    release();
    // The next run may need the quota. The result counts even if the server cannot confirm the deletion.
    const [deleted] = await Promise.allSettled([operation.wait()]);
    report(closedEarly || deleted.status === 'rejected');
    signal?.throwIfAborted();
    if (used.status === 'rejected') throw used.reason;
    if (deleted.status === 'rejected')
      client.options.onWarning?.('The server did not confirm the end of the run. It deletes the instance later');
    return used.value;
  } finally {
    signal?.removeEventListener('abort', release);
    release();
  }
}
