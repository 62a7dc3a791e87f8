import type { Writable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { DETACHED_COMMANDS_EXTENSION, type DetachedCommand, type DetachedOutput } from '@incus/api/instances/instance-command.js';
import { IncusError } from '../api-error.js';
import { type IncusClient, path } from '../incus-client.js';
import { isLostConnection } from '../lost-connection.js';
import type { CallSignal } from './collection.js';
import type { CommandOptions } from './instance-commands.js';

const POLL_MS = { first: 20, last: 500 };
/** How long a server that has answered may be away, as for a restart. */
const OUTAGE_MS = 5 * 60_000;
/** The server holds a command back for 30 seconds after a reader's last request. A slow reader renews that between two pieces. */
const RENEWAL_MS = 5_000;
const PIECE_BYTES = 16 * 1024;

export interface AttachOptions extends CallSignal {
  /** The streams are not ended. */
  readonly stdout?: Writable | undefined;
  readonly stderr?: Writable | undefined;
  /** False: only the output so far. */
  readonly follow?: boolean | undefined;
  /** The log has dropped this many bytes before the next ones. */
  readonly onDropped?: ((bytes: number, stream: 'stdout' | 'stderr') => void) | undefined;
}

export interface AttachResult extends DetachedCommand {
  /** Absent if the streams got all output. `onDropped` says where it was cut. */
  readonly truncated?: true;
}

/** The commands of a container that outlive their client and the daemon. An aborted call leaves its command running. */
export class DetachedCommands {
  private readonly url: string;

  constructor(
    private readonly client: IncusClient,
    instance: string,
  ) {
    this.url = path`/1.0/instances/${instance}/x-commands`;
  }

  /** The command has no input and no terminal. */
  async start(command: readonly string[], options: Omit<CommandOptions, 'terminal'> & CallSignal = {}): Promise<DetachedCommand> {
    const { environment, cwd, uid: user, gid: group, signal } = options;
    await this.client.requireExtension(DETACHED_COMMANDS_EXTENSION);
    const { envelope } = await this.client.post<DetachedCommand>(this.url, { command, environment, cwd, user, group }, { signal });
    return envelope.metadata;
  }

  /** Oldest first. */
  async list(options?: CallSignal): Promise<DetachedCommand[]> {
    return (await this.client.get<DetachedCommand[]>(this.url, options)).value;
  }

  async get(id: string, options?: CallSignal): Promise<DetachedCommand> {
    return (await this.client.get<DetachedCommand>(this.urlOf(id), options)).value;
  }

  /** Waits for the command's end. An exit code other than 0 is a result, not an error. */
  wait(id: string, { signal }: CallSignal = {}): Promise<DetachedCommand> {
    return untilEnded(async () => ({ command: await this.get(id, { signal }), hasOutput: false }), signal);
  }

  /** As wait(), and writes the logged output and all that follows. The command waits for slow streams, but at most 30 seconds. */
  async attach(id: string, options: AttachOptions): Promise<AttachResult> {
    const { signal } = options;
    const positions = { stdout: 0, stderr: 0 };
    const reader = options.follow === false ? undefined : Math.random().toString(36).slice(2);
    let askedAtMs = 0;
    let isCut = false;
    const ask = async (): Promise<DetachedOutput> => {
      askedAtMs = performance.now();
      return (await this.client.get<DetachedOutput>(`${this.urlOf(id)}/output`, { query: { ...positions, reader }, signal })).value;
    };
    const deliver = async (target: Writable, bytes: Buffer): Promise<void> => {
      for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
        await write(target, bytes.subarray(at, at + PIECE_BYTES));
        // The next poll reports a failure.
        if (reader !== undefined && performance.now() - askedAtMs > RENEWAL_MS) await Promise.allSettled([ask()]);
      }
    };
    const poll = async (): Promise<Polled> => {
      const value = await ask();
      for (const stream of ['stdout', 'stderr'] as const) {
        const { data, start, end } = value[stream];
        if (start > positions[stream]) {
          isCut ||= options[stream] !== undefined;
          options.onDropped?.(start - positions[stream], stream);
        }
        positions[stream] = end;
        if (options[stream] !== undefined) await deliver(options[stream], Buffer.from(data, 'base64'));
      }
      return { command: value.command, hasOutput: value.stdout.data !== '' || value.stderr.data !== '' };
    };
    const command = options.follow === false ? (await poll()).command : await untilEnded(poll, signal);
    return isCut ? { ...command, truncated: true } : command;
  }

  /** Signals the command's process group. @param signal A name such as `SIGKILL`, or its number on Linux. */
  async signal(id: string, signal: string | number = 'SIGTERM', options?: CallSignal): Promise<void> {
    await this.client.post(`${this.urlOf(id)}/signal`, { signal: String(signal) }, options);
  }

  /** Deletes the status and the log of a command that has ended. */
  delete(id: string, options?: CallSignal): Promise<void> {
    return this.client.delete(this.urlOf(id), options);
  }

  private urlOf(id: string): string {
    return this.url + path`/${id}`;
  }
}

interface Polled {
  readonly command: DetachedCommand;
  readonly hasOutput: boolean;
}

const write = (stream: Writable, bytes: Buffer): Promise<void> =>
  new Promise((resolve, reject) =>
    stream.write(bytes, (cause) => (cause ? reject(new Error(`Cannot write the output: ${cause.message}`, { cause })) : resolve())),
  );

const isOutage = (error: unknown): boolean =>
  error instanceof IncusError ? ['unreachable', 'unavailable'].includes(error.code) : isLostConnection(error);

async function untilEnded(poll: () => Promise<Polled>, signal: AbortSignal | undefined): Promise<DetachedCommand> {
  let deadlineMs = 0;
  for (let pauseMs = POLL_MS.first; ; pauseMs = Math.min(2 * pauseMs, POLL_MS.last)) {
    try {
      const { command, hasOutput } = await poll();
      if (command.status !== 'Running') return command;
      if (hasOutput) pauseMs = POLL_MS.first;
      deadlineMs = performance.now() + OUTAGE_MS;
    } catch (error) {
      if (!isOutage(error) || performance.now() > deadlineMs) throw error;
    }
    await pause(pauseMs, undefined, { signal });
  }
}
