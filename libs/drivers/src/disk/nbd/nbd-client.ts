import type { Duplex } from 'node:stream';
import { Fault } from '@incus/base/fault.js';
import type { ByteRange } from '../disk-view.js';
import { handshake, type NbdTarget } from './nbd-handshake.js';
import { type Pending, replies } from './nbd-replies.js';
import { feeding, type Parser, violation } from './nbd-wire.js';

const REQUEST_MAGIC = 0x25609513;
const COMMAND = { read: 0, blockStatus: 7 } as const;
const STATUS_WINDOW_BYTES = 1024 ** 3;
/** The longest time in which the server may complete none of the open requests. */
const PATIENCE_MS = 120_000;

/** Reads one export of an NBD server. After a failure, the connection is closed and all requests fail. */
export class NbdClient {
  private readonly pending = new Map<bigint, Pending & { reject(error: unknown): void }>();
  private lastCookie = 0n;
  private failure: unknown;
  private opening: { resolve(): void; reject(error: unknown): void } | undefined;
  private readonly timer: NodeJS.Timeout;

  private constructor(
    private readonly stream: Duplex,
    readonly bytes: number,
    patienceMs: number,
  ) {
    this.timer = setTimeout(() => {
      if (this.opening !== undefined || this.pending.size > 0)
        this.fail(new Fault('unavailable', `The NBD server did not answer within ${patienceMs / 1000} seconds`));
    }, patienceMs).unref();
  }

  /** Takes over the stream, and keeps none of its chunks. @param target With the size that the export must have. */
  static async open(stream: Duplex, target: NbdTarget & { readonly bytes: number }, patienceMs = PATIENCE_MS): Promise<NbdClient> {
    const client = new NbdClient(stream, target.bytes, patienceMs);
    await new Promise<void>((resolve, reject) => {
      client.opening = { resolve, reject };
      client.listen(target);
    });
    return client;
  }

  /** Up to 32 MiB. Calls may overlap. */
  async read(at: number, length: number, into: Buffer = Buffer.allocUnsafe(length)): Promise<Buffer> {
    return length === 0 ? Buffer.alloc(0) : this.ask(COMMAND.read, at, length, into.subarray(0, length));
  }

  /** The ranges whose flags in the metadata context pass the test. Adjacent ones are joined. */
  async *ranges(isWanted: (flags: number) => boolean): AsyncGenerator<ByteRange> {
    let start: number | undefined;
    for (let at = 0; at < this.bytes;) {
      const extents = await this.ask(COMMAND.blockStatus, at, Math.min(STATUS_WINDOW_BYTES, this.bytes - at), undefined);
      for (let index = 0; index < extents.length && at < this.bytes; index += 8) {
        const isIn = isWanted(extents.readUInt32BE(index + 4));
        if (!isIn && start !== undefined) yield { start, end: at };
        start = isIn ? (start ?? at) : undefined;
        at += extents.readUInt32BE(index);
      }
    }
    if (start !== undefined) yield { start, end: this.bytes };
  }

  close(): void {
    this.fail(new Fault('internal', 'The connection to the NBD server is closed'));
  }

  private listen(target: NbdTarget): void {
    const feed = feeding(this.conversation(target));
    this.stream.on('data', (chunk: Buffer) => {
      try {
        if (this.failure === undefined) feed(chunk);
      } catch (error) {
        this.fail(error);
      }
    });
    for (const event of ['error', 'end', 'close']) this.stream.on(event, () => this.close());
    if (this.stream.destroyed) this.close();
    else this.stream.resume();
  }

  private *conversation(target: NbdTarget): Parser<never> {
    const { bytes, contextId } = yield* handshake(target, (message) => this.stream.write(message));
    if (bytes !== this.bytes) throw violation(`the export has ${bytes} bytes instead of ${this.bytes}`);
    this.opening?.resolve();
    this.opening = undefined;
    return yield* replies(this.pending, contextId);
  }

  private ask(command: number, at: number, length: number, target: Buffer | undefined): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) return reject(this.failure);
      const cookie = ++this.lastCookie;
      const request = Buffer.alloc(28);
      request.writeUInt32BE(REQUEST_MAGIC, 0);
      request.writeUInt16BE(command, 6);
      request.writeBigUInt64BE(cookie, 8);
      request.writeBigUInt64BE(BigInt(at), 16);
      request.writeUInt32BE(length, 24);
      if (this.pending.size === 0) this.timer.refresh();
      const answered = (result: Buffer): void => {
        this.timer.refresh();
        resolve(result);
      };
      this.pending.set(cookie, { at, target, filled: 0, resolve: answered, reject });
      this.stream.write(request);
    });
  }

  private fail(error: unknown): void {
    this.failure ??= error;
    clearTimeout(this.timer);
    this.stream.destroy();
    this.opening?.reject(this.failure);
    for (const request of this.pending.values()) request.reject(this.failure);
    this.pending.clear();
  }
}
