import { spawn } from 'node:child_process';
import { Socket, type SocketConstructorOpts } from 'node:net';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { type Answer, type Call, encodeStep, errorOf, NO_OUTPUT } from './calls.js';

const HEAD_BYTES = 24;
/** For all lanes: each read is copied out before the next one. */
const received = Buffer.allocUnsafeSlow(256 * 1024);

export interface Step {
  readonly calls: readonly Call[];
  /** Receives the output, which must fit. */
  readonly into?: Buffer | undefined;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
}

/** One run of `incus-sidecar lane`. It ends with this process. */
export class LaneProcess {
  readonly pid: number;
  private readonly socket: Socket;
  private readonly exited: Promise<void>;
  private readonly steps = new Map<number, Step>();
  private lastId = 0;
  private readonly head = Buffer.alloc(HEAD_BYTES);
  /** What the next bytes belong to: the head of an answer, or its output. */
  private target: Buffer = this.head;
  private filled = 0;
  private isOver = false;

  /** @throws Fault `unavailable` */
  constructor([program, ...args]: readonly [string, ...string[]]) {
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'ignore', 'pipe'], env: {}, cwd: '/', detached: true });
    // The missing pid reports it.
    child.on('error', () => undefined);
    if (child.pid === undefined)
      throw new Fault('unavailable', `Failed to start ${program}. Check the limits for processes and open files`, { lane: 'ended' });
    this.pid = child.pid;
    this.exited = new Promise((resolve) => child.once('exit', () => resolve()));
    // Node's own socket would allocate a buffer for each read.
    const pipe = child.stdio[3] as Socket & { _handle: unknown };
    const handle = pipe._handle;
    pipe._handle = null;
    pipe.destroy();
    const callback = (size: number): boolean => {
      this.hear(size);
      return true;
    };
    const onread = { buffer: received, callback };
    this.socket = new Socket({ handle, onread } as SocketConstructorOpts);
    this.socket.on('error', () => undefined);
    // The socket closes when the last thread has ended, so no call can take effect afterwards.
    this.socket.once('close', () => this.lose());
    this.socket.resume().unref();
    child.unref();
  }

  get hasEnded(): boolean {
    return this.isOver;
  }

  /** @throws Fault `unavailable` if the process has ended */
  send(step: Step): void {
    if (this.isOver) throw ended();
    const id = (this.lastId = (this.lastId + 1) >>> 0);
    this.socket.write(encodeStep(id, step.calls));
    if (this.steps.size === 0) this.socket.ref();
    this.steps.set(id, step);
  }

  end(): void {
    this.isOver = true;
    this.socket.end();
  }

  /** Resolves when the process is gone. One with calls under way is left running, because its disk may be stalled. */
  async endIfIdle(): Promise<void> {
    if (this.steps.size > 0) return;
    this.end();
    await this.exited;
  }

  private hear(size: number): void {
    for (let at = 0; at < size;) {
      const copied = received.copy(this.target, this.filled, at, size);
      at += copied;
      this.filled += copied;
      if (this.filled === this.target.length) this.advance();
    }
  }

  private advance(): void {
    const { head, target } = this;
    const [id, errno, size] = [head.readUInt32LE(0), head.readUInt32LE(4), head.readUInt32LE(12)];
    const step = this.steps.get(id);
    const call = step?.calls[head.readUInt32LE(8)];
    invariant(step !== undefined && call !== undefined, 'a lane answers only what it was asked');
    this.filled = 0;
    if (target === head && size > 0) {
      this.target = step.into?.subarray(0, size) ?? Buffer.allocUnsafe(size);
      return;
    }
    this.target = head;
    this.steps.delete(id);
    if (this.steps.size === 0) this.socket.unref();
    if (errno === 0) step.resolve({ value: Number(head.readBigInt64LE(16)), output: size === 0 ? NO_OUTPUT : target });
    else step.reject(errorOf(errno, call));
  }

  private lose(): void {
    this.isOver = true;
    const steps = [...this.steps.values()];
    this.steps.clear();
    for (const step of steps) step.reject(ended());
  }
}

const ended = (): Fault => new Fault('unavailable', 'The helper process for file access has ended. Try again', { lane: 'ended' });
