import type { Socket } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { sendWithDescriptor } from '../../../host/sockets/peer-credentials.js';
import { withNumericWwn } from './qemu-wwn.js';

/** A QMP event, such as SHUTDOWN or DEVICE_DELETED. */
export interface QmpEvent {
  readonly event: string;
  readonly data: Readonly<Record<string, unknown>>;
}

interface QmpError {
  readonly class: string;
  readonly desc: string;
}

interface Message {
  readonly QMP?: unknown;
  readonly event?: string;
  readonly data?: Readonly<Record<string, unknown>>;
  readonly id?: number;
  readonly return?: unknown;
  readonly error?: QmpError;
}

interface Question {
  readonly command: string;
  resolve(answer: unknown): void;
  reject(error: Error): void;
}

/** Longest message that QEMU may send, in bytes: a longer one ends the connection. The largest known, a list of devices, has 100 kB. */
const MESSAGE_BYTES_MAX = 16 * 1024 * 1024;

/** Time for an answer to {@link QmpClient.look}, in milliseconds. QEMU answers at once, but it may be held up by its disks for a moment. */
const LOOK_MS = 3_000;

/** The event that a listener gets when QEMU does not answer {@link QmpClient.look} in time. QEMU itself has none of this name. */
export const SILENCE = 'SILENCE';

export const doesNotRespond = (): Fault =>
  new Fault('unavailable', 'The VM does not respond: its storage may be unreachable. "incus stop --force" ends it');

/** Limits the wait for work that needs QEMU. The work itself continues. @throws Fault `unavailable` */
export function unlessHung<T>(work: Promise<T>, waitMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(doesNotRespond()), waitMs);
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** One connection to QEMU's monitor: one JSON object a line, in both directions. */
export class QmpClient {
  /** True while a query of {@link look} is unanswered after its timeout. */
  private isSilent = false;
  private readonly questions = new Map<number, Question>();
  private readonly listeners = new Set<(event: QmpEvent) => void>();
  private lastId = 0;
  private received = '';
  private ended: Fault | undefined;
  private greet = (): void => undefined;
  private readonly greeting = new Promise<void>((resolve) => (this.greet = resolve));
  private settleClosed = (): void => undefined;
  /** Resolves when the connection is over: QEMU has ended, or is about to. */
  readonly closed = new Promise<void>((resolve) => (this.settleClosed = resolve));

  private constructor(private readonly stream: Socket) {
    stream.setEncoding('utf8');
    stream.on('data', (text: string) => this.receive(text));
    stream.on('error', () => stream.destroy());
    stream.on('close', () => this.end());
  }

  /** @throws Fault `internal` when the other side ends the connection before it is ready */
  static async open(stream: Socket): Promise<QmpClient> {
    const client = new QmpClient(stream);
    await Promise.race([client.greeting, client.closed]);
    await client.run('qmp_capabilities');
    return client;
  }

  /** @throws Fault `internal` with QEMU's reason */
  run<T = unknown>(command: string, args: Readonly<Record<string, unknown>> = {}): Promise<T> {
    return this.ask(command, args, (text) => void this.stream.write(text));
  }

  /**
   * As {@link run}, for queries, with a timeout. After a timeout, queries fail at once until QEMU has answered.
   * @throws Fault `unavailable`
   */
  async look<T = unknown>(command: string, args: Readonly<Record<string, unknown>> = {}): Promise<T> {
    if (this.isSilent) throw doesNotRespond();
    const answer = this.run<T>(command, args);
    let timer: NodeJS.Timeout | undefined;
    const silence = new Promise<never>((_resolve, reject) => {
      timer = setTimeout(() => {
        this.isSilent = true;
        this.announce({ event: SILENCE, data: {} });
        reject(doesNotRespond());
      }, LOOK_MS);
    });
    const answered = (): void => {
      clearTimeout(timer);
      this.isSilent = false;
    };
    answer.then(answered, answered);
    return Promise.race([answer, silence]);
  }

  /** As {@link run}, for the commands that take an open file. QEMU gets one of its own. */
  async runWith<T = unknown>(descriptor: number, command: string, args: Readonly<Record<string, unknown>>): Promise<T> {
    // The descriptor bypasses the stream, so its buffer must be empty.
    while (this.stream.writableLength > 0) await turn();
    return this.ask(command, args, (text) => {
      const error = sendWithDescriptor(this.stream, text, descriptor);
      if (error !== 0) throw new Fault('internal', `Cannot hand a file to QEMU: ${getSystemErrorName(-error)}`);
    });
  }

  private ask<T>(command: string, args: Readonly<Record<string, unknown>>, send: (text: string) => void): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (this.ended !== undefined) return reject(this.ended);
      const id = ++this.lastId;
      send(`${withNumericWwn(JSON.stringify({ execute: command, arguments: args, id }))}\n`);
      this.questions.set(id, { command, resolve: (answer) => resolve(answer as T), reject });
    });
  }

  /** @returns How to stop listening. */
  listen(listener: (event: QmpEvent) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  get isClosed(): boolean {
    return this.ended !== undefined;
  }

  /** Closes the connection. The VM keeps running. */
  close(): void {
    this.stream.destroy();
  }

  private receive(text: string): void {
    this.received += text;
    const lines = this.received.split('\n');
    this.received = lines.pop() ?? '';
    if (this.received.length > MESSAGE_BYTES_MAX) this.stream.destroy();
    for (const line of lines) if (line.trim() !== '') this.hear(line);
  }

  private hear(line: string): void {
    let message: Message;
    try {
      message = JSON.parse(line) as Message;
    } catch {
      // Not QMP. Closing fails every open question.
      this.stream.destroy();
      return;
    }
    if (message.QMP !== undefined) return this.greet();
    if (message.event !== undefined) return this.announce({ event: message.event, data: message.data ?? {} });
    const question = this.questions.get(message.id ?? -1);
    if (question === undefined) return;
    this.questions.delete(message.id ?? -1);
    const { error } = message;
    if (error === undefined) question.resolve(message.return);
    else question.reject(new Fault('internal', `QEMU refused ${question.command}: ${error.desc}`, { class: error.class }));
  }

  private announce(event: QmpEvent): void {
    for (const listener of this.listeners) listener(event);
  }

  private end(): void {
    this.ended = new Fault('internal', 'QEMU has ended the connection to its monitor');
    for (const question of this.questions.values()) question.reject(this.ended);
    this.questions.clear();
    this.settleClosed();
  }
}
