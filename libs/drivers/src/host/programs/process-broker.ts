import { spawn } from 'node:child_process';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { rmSync } from '../lanes/blocking.js';
import { HeldSocket } from './held-socket.js';
import { notStartedWith } from './missing-program.js';
import { killGroup } from './process-group.js';

/** Descriptors a program started by the broker may have connected; the others are /dev/null. */
export type StreamNumber = 0 | 1 | 2 | 3;

export interface BrokeredProcess {
  readonly pid: number;
  /** Our ends of the streams asked for. */
  readonly streams: ReadonlyMap<StreamNumber, Socket>;
  /** Exit status, 128+N when signal N ended it. Does not wait for the streams. Rejects when the broker is lost. */
  readonly exited: Promise<number>;
  kill(signal: number): void;
}

export interface BrokerOrder {
  readonly argv: readonly [string, ...string[]];
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly cwd: string | undefined;
  readonly streams: readonly StreamNumber[];
  /** A file for descriptor 0, which is then none of the streams. */
  readonly inputPath?: string | undefined;
  /** Without the rights of root, and with no way to get any. */
  readonly asNobody?: boolean | undefined;
  /** It is not killed when this process or the broker ends. */
  readonly mustFinish?: boolean | undefined;
  /** It keeps the daemon's OOM score. */
  readonly isEssential?: boolean | undefined;
}

interface Job {
  started(pid: number): void;
  failed(error: Error): void;
  exited(code: number): void;
  lost(error: Error): void;
}

const ORDER_START = 1;
const ORDER_SIGNAL = 2;
/** Beside the bits of the streams. */
const AS_NOBODY = 1 << 8;
const MUST_FINISH = 1 << 9;
const ESSENTIAL = 1 << 10;

/** Longest order the broker takes, in bytes; the kernel's limit on arguments and environment is lower. */
const ORDER_BYTES_MAX = 4 * 1024 * 1024;

function numbers(...values: readonly number[]): Buffer {
  const buffer = Buffer.alloc(values.length * 4);
  values.forEach((value, index) => buffer.writeUInt32BE(value >>> 0, index * 4));
  return buffer;
}

/**
 * Starts programs through `incus-sidecar broker`. Forking this process instead would stop it for 7 ms per 100 MB of its
 * memory; the broker is small.
 *
 * 1. The broker ends with this process, and first ends the programs that it started.
 * 2. When it is lost, its programs are killed, and `exited` rejects. The caller falls back to forking.
 * 3. No stream ends before the caller has it, also if the program ends before the broker has reported its start.
 */
export class ProcessBroker {
  private readonly jobs = new Map<number, Job>();
  private lastToken = 0;
  private closed = false;

  private constructor(
    readonly pid: number,
    readonly ended: Promise<void>,
    private readonly orders: Socket,
    private readonly socketPath: string,
    private readonly lost: () => void,
    /** What it wrote to stderr last. */
    private readonly complaint: () => string,
  ) {
    orders.on('error', () => undefined);
    orders.once('close', () => this.lose());
  }

  /**
   * @param socketPath A name for its socket, in a directory that lives as long as the daemon; at most 107 bytes.
   * @param lost Called when it ends without having been closed.
   */
  static async open(sidecarPath: string, socketPath: string, lost: () => void): Promise<ProcessBroker> {
    // In a group of its own, so that it survives a SIGKILL to the group of this process.
    const child = spawn(sidecarPath, ['broker', socketPath], { stdio: ['ignore', 'ignore', 'pipe', 'pipe'], env: {}, detached: true });
    let complaint = '';
    child.stderr?.on('data', (chunk: Buffer) => (complaint = (complaint + chunk.toString('utf8')).slice(-1000)));
    const orders = child.stdio[3];
    if (!(orders instanceof Socket)) throw new Fault('internal', `Failed to run ${sidecarPath}`);
    const ended = new Promise<void>((resolve) => child.once('exit', () => resolve()));
    const broker = new ProcessBroker(child.pid ?? 0, ended, orders, socketPath, lost, () => complaint.trim());
    const lines = createInterface({ input: orders });
    await new Promise<void>((resolve, reject) => {
      child.once('error', (cause) => reject(new Fault('internal', `Failed to run ${sidecarPath}: ${cause.message}`, {}, { cause })));
      lines.once('line', () => resolve());
      lines.once('close', () => reject(new Fault('internal', `The process broker did not start: ${complaint.trim()}`)));
    });
    lines.on('line', (line) => broker.hear(line));
    // Only what it runs keeps this process alive.
    child.unref();
    orders.unref();
    (child.stderr as Socket | null)?.unref();
    return broker;
  }

  get usable(): boolean {
    return !this.closed;
  }

  /** Its socket goes from the file system here: the broker itself may end after a successor has bound the same name. */
  close(): void {
    this.closed = true;
    this.orders.end();
    rmSync(this.socketPath, { force: true });
  }

  /**
   * Resolves when the program runs, or has waited 2 s for its input, directory or file. `exited` reports a failure after that.
   * @throws Fault `internal` when it cannot run
   */
  start({ argv, env, cwd, streams, inputPath, asNobody, mustFinish, isEssential }: BrokerOrder): Promise<BrokeredProcess> {
    const token = (this.lastToken = (this.lastToken + 1) >>> 0);
    const variables = Object.entries(env).flatMap(([key, value]) => (value === undefined ? [] : [`${key}=${value}`]));
    const texts = [cwd ?? '', inputPath ?? '', ...argv, ...variables];
    const [program] = argv;
    return new Promise((resolve, reject) => {
      const refuse = (why: string): void => reject(new Fault('internal', `Failed to run ${program}: ${why}`, { argv }));
      if (texts.some((text) => text.includes('\0'))) return refuse('an argument contains a NUL byte');
      const flags = (asNobody === true ? AS_NOBODY : 0) | (mustFinish === true ? MUST_FINISH : 0) | (isEssential === true ? ESSENTIAL : 0);
      const mask = streams.reduce<number>((bits, stream) => bits | (1 << stream), flags);
      const head = numbers(token, ORDER_START, mask, argv.length, variables.length);
      const order = Buffer.concat([head, Buffer.from(`${texts.join('\0')}\0`, 'utf8')]);
      if (order.length > ORDER_BYTES_MAX) return refuse('argument list too long');
      const sockets = new Map<StreamNumber, HeldSocket>();
      for (const stream of streams) sockets.set(stream, this.connect(token, stream));
      const exited = new Promise<number>((settle, fail) => {
        let leader: number | undefined;
        this.orders.ref();
        this.jobs.set(token, {
          started: (pid) => {
            leader = pid;
            for (const socket of sockets.values()) socket.release();
            resolve({ pid, streams: sockets, exited, kill: (signal) => this.send(numbers(token, ORDER_SIGNAL, signal)) });
          },
          failed: (error) => {
            for (const socket of sockets.values()) socket.destroy();
            void notStartedWith(argv, error, [cwd, inputPath]).then(leader === undefined ? reject : fail);
          },
          exited: settle,
          lost: (error) => {
            if (leader !== undefined && mustFinish !== true) killGroup(leader);
            fail(error);
          },
        });
      });
      // Looked at by whoever waits; lost before anyone does, it must not count as unhandled.
      exited.catch(() => undefined);
      this.send(order);
    });
  }

  private connect(token: number, stream: StreamNumber): HeldSocket {
    const socket = new HeldSocket().connect({ path: this.socketPath });
    // The broker would wait for this stream for ever. Later errors concern whoever uses the stream.
    socket.on('error', ({ syscall, code }: NodeJS.ErrnoException) => {
      if (syscall === 'connect') this.take(token)?.failed(new Error(`cannot reach the process broker (${code})`));
    });
    socket.write(numbers(token, stream));
    return socket;
  }

  private send(order: Buffer): void {
    this.orders.write(Buffer.concat([numbers(order.length), order]));
  }

  private hear(line: string): void {
    const [verb, token, first, second] = line.split(' ');
    const id = Number(token);
    const job = this.jobs.get(id);
    if (job === undefined) return;
    if (verb === 'start') return job.started(Number(first));
    this.take(id);
    if (verb === 'exit') job.exited(Number(second) === 0 ? Number(first) : 128 + Number(second));
    else job.failed(spawnError(getSystemErrorName(-Number(first))));
  }

  private take(token: number): Job | undefined {
    const job = this.jobs.get(token);
    this.jobs.delete(token);
    if (this.jobs.size === 0) this.orders.unref();
    return job;
  }

  private lose(): void {
    const { closed } = this;
    this.closed = true;
    const jobs = [...this.jobs.values()];
    this.jobs.clear();
    for (const job of jobs) {
      const error = new Fault('internal', 'The process broker ended', { complaint: this.complaint() });
      job.lost(error);
      job.failed(error);
    }
    if (closed) return;
    rmSync(this.socketPath, { force: true });
    this.lost();
  }
}

const spawnError = (code: string): NodeJS.ErrnoException => Object.assign(new Error(`spawn ${code}`), { code });
