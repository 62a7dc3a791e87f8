import type { Duplex } from 'node:stream';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { readExactly } from '../../../host/files/stream-bytes.js';
import { fullPieces } from '../../../disk/disk-content.js';
import { bytesOfDisk } from '../../../disk/disk-file.js';
import { SparseWriter } from '../../../disk/sparse-writer.js';

/**
 * The NBD server that QEMU's mirror writes to. QEMU itself writes zeros for every hole of the source, which fills thin LVM and ZFS
 * volumes; only from 10.1 on can it be told that the target is blank. The client may be hostile: it can write this disk, and nothing else.
 */

const GREETING = Buffer.from('NBDMAGICIHAVEOPT\x00\x01', 'latin1');
const MAGIC = { optionReply: 0x3e889045565a9n, request: 0x25609513, reply: 0x67446698 };
const OPTION_GO = 7;
const REPLY = { done: 1, info: 3, unsupported: 0x80000001 };
const COMMAND = { write: 1, disconnect: 2, flush: 3, trim: 4, writeZeroes: 6 };
/** HAS_FLAGS, SEND_FLUSH, SEND_TRIM and SEND_WRITE_ZEROES. */
const EXPORT_FLAGS = 1 | 4 | 32 | 64;
const [EIO, EINVAL] = [5, 22];
const OPTION_BYTES_MAX = 8192;
/** The limit of the protocol for servers that announce none. */
const WRITE_BYTES_MAX = 32 * 1024 ** 2;
/** Writes wait for the disk beyond this amount, so that the last flush, during which the guest is paused, is short. */
const UNFLUSHED_BYTES_MAX = 32 * 1024 ** 2;

export class MirrorTarget {
  private connection: Duplex | undefined;
  private serving: Promise<void> = Promise.resolve();
  private flushing: Promise<void> | undefined;
  private unflushedBytes = 0;
  private closing: Promise<void> | undefined;
  private failure: Fault | undefined;

  private constructor(
    private readonly writer: SparseWriter,
    private readonly bytes: number,
  ) {}

  /** @param isBlank The disk reads as zeros. Otherwise it is searched for old data first. */
  static async open(path: string, { isBlank, signal }: { readonly isBlank: boolean; readonly signal: AbortSignal }): Promise<MirrorTarget> {
    const bytes = await bytesOfDisk(path);
    const writer = await SparseWriter.open(path);
    try {
      for await (const { at, data } of isBlank ? [] : fullPieces(writer.handle, bytes)) {
        signal.throwIfAborted();
        writer.noteData(at, data);
      }
    } catch (error) {
      await writer.handle.close();
      throw error;
    }
    return new MirrorTarget(writer, bytes);
  }

  /** Serves one client until it disconnects. {@link close} reports failures. */
  serve(connection: Duplex): void {
    if (this.closing !== undefined || this.connection !== undefined) return void connection.destroy();
    this.connection = connection;
    this.serving = this.talk(connection).catch((error: unknown) => {
      this.fail(error);
      connection.destroy();
    });
  }

  /** Disconnects the client. Afterwards the disk survives a power cut. Safe to repeat. @throws Fault when a write has failed */
  close(): Promise<void> {
    return (this.closing ??= this.end());
  }

  private async end(): Promise<void> {
    this.connection?.destroy();
    await this.serving;
    await this.flush();
    await this.writer.handle.close();
    if (this.failure !== undefined) throw this.failure;
  }

  private async talk(connection: Duplex): Promise<void> {
    if (!(await this.negotiate(connection))) return;
    for (;;) {
      const request = await readExactly(connection, 28);
      if (request === undefined) return;
      const [command, at, length] = [request.readUInt16BE(6), Number(request.readBigUInt64BE(16)), request.readUInt32BE(24)];
      if (request.readUInt32BE(0) !== MAGIC.request || (command === COMMAND.write && length > WRITE_BYTES_MAX))
        throw invalid('the source sent an invalid NBD request');
      const data = await readExactly(connection, command === COMMAND.write ? length : 0);
      if (data === undefined || command === COMMAND.disconnect) return;
      const reply = Buffer.alloc(16);
      reply.writeUInt32BE(MAGIC.reply);
      reply.writeUInt32BE(await this.execute(command, at, length, data), 4);
      request.copy(reply, 8, 8, 16);
      await send(connection, reply);
    }
  }

  /** @returns Whether the client has chosen the export. There is only one, so its name is ignored. */
  private async negotiate(connection: Duplex): Promise<boolean> {
    await send(connection, GREETING);
    if ((await readExactly(connection, 4)) === undefined) return false;
    for (;;) {
      const head = await readExactly(connection, 16);
      if (head === undefined) return false;
      const [option, length] = [head.readUInt32BE(8), head.readUInt32BE(12)];
      if (head.toString('latin1', 0, 8) !== 'IHAVEOPT' || length > OPTION_BYTES_MAX) throw invalid('the source sent an invalid NBD option');
      if ((await readExactly(connection, length)) === undefined) return false;
      if (option === OPTION_GO) break;
      await send(connection, optionReply(option, REPLY.unsupported));
    }
    const info = Buffer.alloc(12);
    info.writeBigUInt64BE(BigInt(this.bytes), 2);
    info.writeUInt16BE(EXPORT_FLAGS, 10);
    await send(connection, Buffer.concat([optionReply(OPTION_GO, REPLY.info, info), optionReply(OPTION_GO, REPLY.done)]));
    return true;
  }

  /** @returns 0, or the error number for the client. */
  private async execute(command: number, at: number, length: number, data: Buffer): Promise<number> {
    if (command === COMMAND.flush) await this.flush();
    else if (![COMMAND.write, COMMAND.trim, COMMAND.writeZeroes].includes(command) || at + length > this.bytes) return EINVAL;
    else {
      const written = command === COMMAND.write ? this.writer.write(at, data) : this.writer.zero(at, length);
      await written.catch((error: unknown) => this.fail(error));
      this.unflushedBytes += Math.max(1, data.length);
      this.flushInBackground();
      if (this.unflushedBytes > UNFLUSHED_BYTES_MAX) await this.flush();
    }
    return this.failure === undefined ? 0 : EIO;
  }

  private async flush(): Promise<void> {
    while (this.flushing !== undefined) await this.flushing;
  }

  /** A full thin pool shows only when the cache is written. */
  private flushInBackground(): void {
    if (this.flushing !== undefined || this.unflushedBytes === 0) return;
    this.unflushedBytes = 0;
    this.flushing = this.writer.handle
      .datasync()
      .catch((error: unknown) => this.fail(error))
      .then(() => {
        this.flushing = undefined;
        this.flushInBackground();
      });
  }

  private fail(cause: unknown): void {
    const hint = cause instanceof Fault ? '' : '. Check that the pool has free space';
    this.failure ??= new Fault('unavailable', `Could not write the new copy of the disk: ${messageOf(cause)}${hint}`, {}, { cause });
  }
}

function optionReply(option: number, type: number, data: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(20);
  head.writeBigUInt64BE(MAGIC.optionReply);
  head.writeUInt32BE(option, 8);
  head.writeUInt32BE(type, 12);
  head.writeUInt32BE(data.length, 16);
  return Buffer.concat([head, data]);
}

/** Waits for a client that does not read, so that replies cannot fill the memory. */
function send(connection: Duplex, data: Buffer): Promise<void> {
  return new Promise((resolve) => {
    if (connection.destroyed || connection.write(data)) return resolve();
    const done = (): void => {
      connection.off('drain', done).off('close', done);
      resolve();
    };
    connection.on('drain', done).on('close', done);
  });
}
