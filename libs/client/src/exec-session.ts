import type { InstanceExecControl, InstanceExecPost } from '@incus/api/instances/instance-exec.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { Readable, Writable } from 'node:stream';
import { OperationError } from './api-error.js';
import type { IncusClient } from './incus-client.js';
import { path } from './incus-client.js';
import type { RunningOperation } from './running-operation.js';
import { copyFrom, copyTo } from './socket-copy.js';
import type { WebSocketConnection } from './websocket.js';

const SIGKILL = 9;

export interface ExecStreams {
  /** Absent: the command sees an empty input. */
  readonly stdin?: Readable | undefined;
  readonly stdout: Writable;
  /** Unused in interactive mode, where the terminal carries both. */
  readonly stderr?: Writable | undefined;
}

/** The control channel of a running command. Sending after its end is ignored. */
export class ExecControl {
  constructor(private readonly socket: WebSocketConnection) {
    socket.on('error', () => undefined); // the operation's end reports what happened
  }

  resize(width: number, height: number): void {
    this.send({ command: 'window-resize', args: { width: String(width), height: String(height) }, signal: 0 });
  }

  /** @param number Signal number as on Linux. */
  signal(number: number): void {
    this.send({ command: 'signal', args: {}, signal: number });
  }

  close(): void {
    this.socket.close();
  }

  private send(message: InstanceExecControl): void {
    this.socket.send(JSON.stringify(message));
  }
}

export interface ExecResult {
  readonly operation: Operation;
  /** Exit status, 128+n for signal n, 126 not executable, 127 not found. Undefined when the server did not say. */
  readonly exitCode: number | undefined;
}

/** A command that was started; its streams are connected. */
export class ExecSession {
  /** After `wait`: a connection ended before its output did. It stays false with a terminal, which marks no end. */
  isOutputCut = false;

  constructor(
    private readonly operation: RunningOperation,
    readonly control: ExecControl | undefined,
    /** Resolves with whether it is whole. */
    private readonly output: Promise<boolean | void>,
  ) {}

  /**
   * Waits for the command and for all of its output.
   *
   * @param signal Kills the command.
   * @throws OperationError when the command could not be run; exitCode() then still answers.
   */
  async wait(signal?: AbortSignal): Promise<ExecResult> {
    const kill = (): void => this.control?.signal(SIGKILL);
    if (signal?.aborted) kill();
    signal?.addEventListener('abort', kill, { once: true });
    try {
      await this.operation.wait();
      this.isOutputCut = (await this.output) === false;
    } catch (error) {
      // A script can write much, and then exit with 126 or 127.
      if (error instanceof OperationError && this.exitCode() !== undefined) this.isOutputCut = (await this.output) === false;
      throw error;
    } finally {
      signal?.removeEventListener('abort', kill);
    }
    signal?.throwIfAborted();
    return { operation: this.operation.state, exitCode: this.exitCode() };
  }

  exitCode(): number | undefined {
    const value = this.operation.state.metadata?.['return'];
    return typeof value === 'number' ? value : undefined;
  }
}

/** Starts a command in an instance and connects its streams, all at once: it begins to run when the last one is there. */
export async function execInstance(
  client: IncusClient,
  instance: string,
  request: Partial<InstanceExecPost>,
  streams: ExecStreams,
): Promise<ExecSession> {
  const operation = await client.operation('POST', path`/1.0/instances/${instance}/exec`, { ...request, 'wait-for-websocket': true });
  const secret = operation.fds['control'];
  const [control, { done }] = await Promise.all([
    secret === undefined ? undefined : operation.websocket(secret).then((socket) => new ExecControl(socket)),
    request.interactive ? attachTerminal(operation, streams) : attachPipes(operation, streams),
  ]);
  return new ExecSession(operation, control, done);
}

/** In an object, because a promise of a promise would be waited for at once. */
interface Attached {
  readonly done: Promise<boolean | void>;
}

async function attachTerminal(operation: RunningOperation, streams: ExecStreams): Promise<Attached> {
  const socket = await operation.websocket(operation.fds['0']!);
  if (streams.stdin !== undefined) copyTo(socket, streams.stdin);
  return { done: copyFrom(socket, streams.stdout).then(() => socket.terminate()) };
}

/** The daemon starts the command once all three are connected, so connect them at the same time. */
async function attachPipes(operation: RunningOperation, streams: ExecStreams): Promise<Attached> {
  const { fds } = operation;
  const [stdin, stdout, stderr] = await Promise.all(
    ['0', '1', '2'].map(async (fd) => (fds[fd] === undefined ? undefined : operation.websocket(fds[fd]))),
  );
  const outputs = [
    ...(stdout === undefined ? [] : [copyFrom(stdout, streams.stdout)]),
    ...(stderr === undefined ? [] : [copyFrom(stderr, streams.stderr ?? streams.stdout)]),
  ];
  if (stdin !== undefined) {
    stdin.on('error', () => undefined); // the command may end before its input does
    if (streams.stdin === undefined) stdin.send('', false);
    else copyTo(stdin, streams.stdin);
  }
  const done = Promise.all(outputs).then((areWhole) => {
    for (const socket of [stdin, stdout, stderr]) {
      socket?.close();
      socket?.terminate();
    }
    return areWhole.every(Boolean);
  });
  return { done };
}
