import { Readable, Writable } from 'node:stream';
import type { RawData, WebSocket } from 'ws';
import { Fault } from '@incus/base/fault.js';
import type { Channel } from '@incus/drivers/storage/transport/channel.js';

/** Bytes that wait for a reader before the connection is stopped. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;
const WORDS_BYTES_MAX = 4096;

/**
 * A websocket as a channel, as Incus has it: binary messages are content, an empty text message is the mark at the end
 * of a stream.
 */
export class WebSocketChannel implements Channel {
  private readonly waiting: (Buffer | undefined)[] = [];
  private waitingBytes = 0;
  private reader: Readable | undefined;
  private over: Fault | undefined;
  /** How the stream that arrives began. */
  private beginning = Buffer.alloc(0);
  private lastBeginning = '';

  constructor(private readonly socket: WebSocket) {
    socket.on('message', (data: RawData, isBinary: boolean) => this.arrived(isBinary ? bufferOf(data) : undefined));
    socket.on('error', (cause) => this.end(new Fault('internal', `The connection failed: ${cause.message}`, {}, { cause })));
    socket.on('close', () => this.end(new Fault('internal', 'The connection was closed')));
    if (socket.readyState > socket.OPEN) this.end(new Fault('internal', 'The connection was closed'));
    socket.resume();
  }

  /**
   * The stream that ended last, up to 4 KiB of it: one that refuses what is sent to it does so in place of the answer that
   * was expected.
   */
  get lastWords(): string {
    return this.lastBeginning;
  }

  input(): Readable {
    const reader = new Readable({ highWaterMark: WAITING_BYTES_MAX, read: () => this.flow() });
    this.reader = reader;
    return reader;
  }

  output(): Writable {
    const { socket } = this;
    const send = (data: Buffer | string, done: (error?: Error | null) => void): void => {
      if (this.over !== undefined) done(this.over);
      else socket.send(data, { binary: typeof data !== 'string' }, (error) => done(error ?? null));
    };
    return new Writable({
      highWaterMark: WAITING_BYTES_MAX,
      write: (chunk: Buffer, _encoding, done) => send(chunk, done),
      final: (done) => send('', done),
    });
  }

  /** Closes after everything that was sent has been delivered. */
  close(): void {
    this.socket.resume();
    this.socket.close(1000);
  }

  /** At once. Streams that are open fail with the reason. */
  abort(reason: Fault): void {
    this.end(reason);
    this.socket.terminate();
  }

  private arrived(frame: Buffer | undefined): void {
    this.remember(frame);
    this.waiting.push(frame);
    this.waitingBytes += frame?.length ?? 0;
    this.flow();
    if (this.waitingBytes > WAITING_BYTES_MAX) this.socket.pause();
  }

  private remember(frame: Buffer | undefined): void {
    if (frame === undefined) {
      this.lastBeginning = this.beginning.toString('utf8');
      this.beginning = Buffer.alloc(0);
    } else if (this.beginning.length < WORDS_BYTES_MAX) {
      this.beginning = Buffer.concat([this.beginning, frame.subarray(0, WORDS_BYTES_MAX - this.beginning.length)]);
    }
  }

  private flow(): void {
    const { reader, waiting } = this;
    while (reader !== undefined && this.reader === reader && waiting.length > 0) {
      const frame = waiting.shift();
      this.waitingBytes -= frame?.length ?? 0;
      if (frame === undefined) {
        this.reader = undefined;
        reader.push(null);
      } else if (frame.length > 0 && !reader.push(frame)) return;
    }
    if (waiting.length > 0) return;
    if (this.over === undefined) this.socket.resume();
    else this.reader?.destroy(this.over);
  }

  private end(reason: Fault): void {
    this.over ??= reason;
    this.flow();
  }
}

function bufferOf(data: RawData): Buffer {
  if (Array.isArray(data)) return Buffer.concat(data);
  return data instanceof ArrayBuffer ? Buffer.from(data) : data;
}
