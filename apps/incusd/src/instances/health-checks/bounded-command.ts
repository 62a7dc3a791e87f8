import type { ExecSession } from '@incus/drivers/instance/sessions.js';

export interface CommandOutcome {
  readonly status: number;
  /** The beginning of stdout and stderr. */
  readonly output: string;
  /** It was killed because it wrote too much. */
  readonly isFlooding: boolean;
}

const KEPT_BYTES = 1024;
export const COMMAND_OUTPUT_BYTES_MAX = 1024 * 1024;

/**
 * Waits for a command that the daemon runs by itself in an untrusted guest.
 * @param signal Kills the command. @param isEnough Kills it once its output says so.
 */
export async function boundedOutcome(
  session: ExecSession,
  signal: AbortSignal,
  isEnough: (output: string) => boolean = () => false,
): Promise<CommandOutcome> {
  const streams = [session.stdout, session.stderr].filter((stream) => stream !== undefined);
  const kept: Buffer[] = [];
  const output = (): string => Buffer.concat(kept).toString('utf8');
  let bytes = 0;
  const kill = (): void => {
    session.abort();
    for (const stream of streams) stream.destroy();
  };
  const ended = streams.map((stream) => {
    stream.on('data', (chunk: Buffer) => {
      if (bytes < KEPT_BYTES) kept.push(Buffer.from(chunk.subarray(0, KEPT_BYTES - bytes)));
      bytes += chunk.length;
      if (bytes > COMMAND_OUTPUT_BYTES_MAX || isEnough(output())) kill();
    });
    return new Promise<void>((resolve) => {
      // A quick command can end before its session is handed over.
      if (stream.closed || stream.readableEnded) resolve();
      for (const event of ['end', 'close', 'error']) stream.on(event, () => resolve());
    });
  });
  if (signal.aborted) kill();
  signal.addEventListener('abort', kill);
  try {
    const [status] = await Promise.all([session.exited, ...ended]);
    return { status, output: output(), isFlooding: bytes > COMMAND_OUTPUT_BYTES_MAX };
  } finally {
    signal.removeEventListener('abort', kill);
    // A hostile agent could keep its connections open.
    kill();
    session.stdin.destroy();
  }
}
