import { Readable, Writable } from 'node:stream';
import { OperationError } from '../api-error.js';
import type { ExecSession, ExecStreams } from '../exec-session.js';
import type { IncusClient } from '../incus-client.js';

export interface CommandOptions {
  readonly environment?: Readonly<Record<string, string>> | undefined;
  /** Working directory; the home of the user when absent. */
  readonly cwd?: string | undefined;
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
  /** In an application container: runs it as the image's user. An empty command is then the image's. */
  readonly asApplication?: boolean | undefined;
  /** Runs it in a terminal of this size, in characters: output and errors are one stream then. */
  readonly terminal?: { readonly width: number; readonly height: number } | undefined;
}

export interface RunOptions extends CommandOptions {
  readonly input?: string | Uint8Array | undefined;
  /** Each of these is used while the command runs, instead of `input` or of the text in the result. */
  readonly streams?: Partial<ExecStreams> | undefined;
  /** Kills the command. */
  readonly signal?: AbortSignal | undefined;
}

export interface CommandOutput {
  /** 128+n when signal n ended it, 126 when it cannot be run, 127 when there is no such command. */
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
  /** Absent if the output is whole. It is cut when its connection breaks, and at the longest string of Node. */
  readonly truncated?: true;
}

/** A little below the longest string of V8. */
const COLLECTED_BYTES_MAX = 2 ** 29 - 32;

export async function startCommand(
  client: IncusClient,
  instance: string,
  command: readonly string[],
  streams: ExecStreams,
  options: CommandOptions = {},
): Promise<ExecSession> {
  // Together with websockets it loads node:crypto, which most programs never need.
  const { execInstance } = await import('../exec-session.js');
  const request = {
    command: [...command],
    environment: { ...options.environment },
    cwd: options.cwd ?? '',
    user: options.uid ?? 0,
    group: options.gid ?? 0,
    interactive: options.terminal !== undefined,
    ...options.terminal,
    ...(options.asApplication && { x_application: { user: '', entrypoint: command.length === 0 } }),
  };
  return execInstance(client, instance, request, streams);
}

export async function runCommand(
  client: IncusClient,
  instance: string,
  command: readonly string[],
  { input, streams, signal, ...options }: RunOptions = {},
): Promise<CommandOutput> {
  signal?.throwIfAborted();
  const stdout = new Collector();
  const stderr = new Collector();
  const stdin = input === undefined ? undefined : Readable.from([Buffer.from(input)]);
  const connected = { stdin: streams?.stdin ?? stdin, stdout: streams?.stdout ?? stdout, stderr: streams?.stderr ?? stderr };
  const session = await startCommand(client, instance, command, connected, options);
  try {
    await session.wait(signal);
  } catch (error) {
    // What cannot be run fails as an operation, too; its exit code says why.
    if (!(error instanceof OperationError) || session.exitCode() === undefined) throw error;
  }
  const exitCode = session.exitCode();
  if (exitCode === undefined) throw new Error('The server did not return the exit status of the command');
  const isCut = session.isOutputCut || stdout.isCut || stderr.isCut;
  return { exitCode, stdout: stdout.text(), stderr: stderr.text(), ...(isCut && { truncated: true }) };
}

class Collector extends Writable {
  isCut = false;
  private readonly chunks: Buffer[] = [];
  private room = COLLECTED_BYTES_MAX;

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    const kept = chunk.subarray(0, this.room);
    if (kept.length > 0) this.chunks.push(kept);
    this.room -= kept.length;
    this.isCut ||= kept.length < chunk.length;
    done();
  }

  text(): string {
    return Buffer.concat(this.chunks).toString();
  }
}
