import { Readable, type Duplex } from 'node:stream';
import { FieldReader, FieldWriter, FX, FXP, OPEN, PacketCutter, type SftpAttributes, type SftpAttributesPut } from './sftp-wire.js';

export { fileTypeOf, type SftpAttributes, type SftpAttributesPut, type SftpFileType } from './sftp-wire.js';

/** A server's refusal. The message is the server's own (`no such file or directory`). */
export class SftpError extends Error {
  override readonly name = 'SftpError';

  constructor(
    /** One of `FX`. */
    readonly code: number,
    message: string,
  ) {
    super(message);
  }

  get isNotFound(): boolean {
    return this.code === FX.noSuchFile;
  }

  get isPermissionDenied(): boolean {
    return this.code === FX.permissionDenied;
  }
}

export interface SftpEntry {
  readonly name: string;
  /** Of the entry itself: links are not followed. */
  readonly attributes: SftpAttributes;
}

export interface SftpWriteOptions {
  /** Keep what is there and write behind it. Default: replace. */
  readonly append?: boolean;
  /** Fail when it exists. */
  readonly exclusive?: boolean;
  /** Permission bits of a file that did not exist. Default 0644. */
  readonly mode?: number;
}

/** Bytes per read or write request: well below what any server takes. */
const CHUNK_BYTES = 128 * 1024;
/** Requests in flight per file. More gain nothing on a local socket and cost memory. */
const WINDOW = 8;

type Answer = { readonly type: number; readonly fields: FieldReader };
interface Waiting {
  resolve(answer: Answer): void;
  reject(error: Error): void;
}

/**
 * SFTP version 3 client on any byte stream, such as the one `InstanceDriver.openFiles` gives. Requests are pipelined:
 * every method may be called while others are under way.
 */
export class SftpClient {
  private readonly waiting = new Map<number, Waiting>();
  private readonly cutter = new PacketCutter();
  private lastId = 0;
  private failure: Error | undefined;

  private constructor(private readonly stream: Duplex) {
    stream.on('data', (chunk: Buffer) => this.receive(chunk));
    stream.on('error', (error) => this.fail(error));
    stream.on('close', () => this.fail(new Error('The file connection ended')));
    stream.on('end', () => this.fail(new Error('The file connection ended')));
  }

  /** @throws when the stream ends before the server has answered. */
  static async connect(stream: Duplex): Promise<SftpClient> {
    const client = new SftpClient(stream);
    // The version packet has the version where others have their id.
    const [answer] = await Promise.all([client.wait(3), client.send(new FieldWriter().packet(FXP.init, 3))]);
    if (answer.type !== FXP.version) throw new Error('The file server did not answer as one');
    return client;
  }

  close(): void {
    this.stream.destroy();
  }

  async stat(path: string): Promise<SftpAttributes> {
    return (await this.request(FXP.stat, new FieldWriter().string(path), FXP.attrs)).attributes();
  }

  async lstat(path: string): Promise<SftpAttributes> {
    return (await this.request(FXP.lstat, new FieldWriter().string(path), FXP.attrs)).attributes();
  }

  /** As {@link lstat}; undefined when there is nothing. */
  async lstatIfThere(path: string): Promise<SftpAttributes | undefined> {
    try {
      return await this.lstat(path);
    } catch (error) {
      if (error instanceof SftpError && error.isNotFound) return undefined;
      throw error;
    }
  }

  async setstat(path: string, attributes: SftpAttributesPut): Promise<void> {
    await this.request(FXP.setstat, new FieldWriter().string(path).attributes(attributes), FXP.status);
  }

  async mkdir(path: string, attributes: SftpAttributesPut = {}): Promise<void> {
    await this.request(FXP.mkdir, new FieldWriter().string(path).attributes(attributes), FXP.status);
  }

  async rmdir(path: string): Promise<void> {
    await this.request(FXP.rmdir, new FieldWriter().string(path), FXP.status);
  }

  /** Files and links; directories are refused. */
  async remove(path: string): Promise<void> {
    await this.request(FXP.remove, new FieldWriter().string(path), FXP.status);
  }

  /** Replaces what is at the new name. */
  async rename(from: string, to: string): Promise<void> {
    await this.request(FXP.rename, new FieldWriter().string(from).string(to), FXP.status);
  }

  async symlink(target: string, path: string): Promise<void> {
    await this.request(FXP.symlink, new FieldWriter().string(target).string(path), FXP.status);
  }

  async readlink(path: string): Promise<string> {
    return this.oneName(FXP.readlink, path);
  }

  /** The absolute path, by its text alone. */
  async realpath(path: string): Promise<string> {
    return this.oneName(FXP.realpath, path);
  }

  /** Entries without `.` and `..`, in the server's order. */
  async readdir(path: string): Promise<SftpEntry[]> {
    const handle = (await this.request(FXP.opendir, new FieldWriter().string(path), FXP.handle)).bytes();
    try {
      const entries: SftpEntry[] = [];
      for (let batch = await this.nextEntries(handle); batch !== undefined; batch = await this.nextEntries(handle)) entries.push(...batch);
      return entries;
    } finally {
      await this.closeHandle(handle);
    }
  }

  /** The file's content from a byte on, as a stream; opened before this resolves, so that a missing file is an error here. */
  async readFile(path: string, from = 0): Promise<{ readonly attributes: SftpAttributes; readonly content: Readable }> {
    const handle = await this.open(path, OPEN.read, {});
    try {
      const attributes = (await this.request(FXP.fstat, new FieldWriter().bytes(handle), FXP.attrs)).attributes();
      return { attributes, content: Readable.from(this.chunks(handle, from), { objectMode: false, highWaterMark: CHUNK_BYTES }) };
    } catch (error) {
      await this.closeHandle(handle);
      throw error;
    }
  }

  /** Writes a file from a stream, several requests at a time. @returns bytes written. */
  async writeFile(
    path: string,
    content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    options: SftpWriteOptions = {},
  ): Promise<number> {
    const flags = OPEN.write | OPEN.create | (options.append ? OPEN.append : OPEN.truncate) | (options.exclusive ? OPEN.exclusive : 0);
    const handle = await this.open(path, flags, options.mode === undefined ? {} : { mode: options.mode });
    const inFlight = new Set<Promise<unknown>>();
    let failed: unknown;
    let offset = 0;
    try {
      for await (const chunk of content) {
        for (let at = 0; at < chunk.length; at += CHUNK_BYTES) {
          const part = chunk.subarray(at, at + CHUNK_BYTES);
          const writing = this.request(FXP.write, new FieldWriter().bytes(handle).u64(offset).bytes(part), FXP.status)
            .catch((error: unknown) => (failed ??= error))
            .finally(() => inFlight.delete(writing));
          inFlight.add(writing);
          offset += part.length;
          if (inFlight.size >= WINDOW) await Promise.race(inFlight);
        }
        if (failed !== undefined) break;
      }
    } finally {
      await Promise.all(inFlight);
      await this.closeHandle(handle);
    }
    if (failed !== undefined) throw failed as Error;
    return offset;
  }

  private async open(path: string, flags: number, attributes: SftpAttributesPut): Promise<Buffer> {
    return (await this.request(FXP.open, new FieldWriter().string(path).u32(flags).attributes(attributes), FXP.handle)).bytes();
  }

  private async closeHandle(handle: Buffer): Promise<void> {
    if (this.failure !== undefined) return;
    await this.request(FXP.close, new FieldWriter().bytes(handle), FXP.status);
  }

  private async *chunks(handle: Buffer, from: number): AsyncGenerator<Buffer> {
    const ahead: Promise<Buffer | undefined>[] = [];
    let asked = from;
    try {
      for (let received = from; ; ) {
        while (ahead.length < WINDOW) {
          const reading = this.read(handle, asked, CHUNK_BYTES);
          // Looked at in order below; one that fails meanwhile must not count as unhandled.
          reading.catch(() => undefined);
          ahead.push(reading);
          asked += CHUNK_BYTES;
        }
        const chunk = await ahead.shift();
        if (chunk === undefined) return;
        yield chunk;
        received += chunk.length;
        // A short answer may be the end or not: what is missing has to be asked for before what comes behind it.
        for (
          let missing = asked - ahead.length * CHUNK_BYTES - received;
          missing > 0;
          missing = asked - ahead.length * CHUNK_BYTES - received
        ) {
          const rest = await this.read(handle, received, missing);
          if (rest === undefined) return;
          yield rest;
          received += rest.length;
        }
      }
    } finally {
      await Promise.allSettled(ahead);
      await this.closeHandle(handle);
    }
  }

  /** Undefined at the end of the file. */
  private async read(handle: Buffer, offset: number, size: number): Promise<Buffer | undefined> {
    try {
      return (await this.request(FXP.read, new FieldWriter().bytes(handle).u64(offset).u32(size), FXP.data)).bytes();
    } catch (error) {
      if (error instanceof SftpError && error.code === FX.eof) return undefined;
      throw error;
    }
  }

  private async nextEntries(handle: Buffer): Promise<SftpEntry[] | undefined> {
    try {
      const fields = await this.request(FXP.readdir, new FieldWriter().bytes(handle), FXP.name);
      const entries: SftpEntry[] = [];
      for (let left = fields.u32(); left > 0; left--) {
        const name = fields.string();
        fields.string();
        const attributes = fields.attributes();
        if (name !== '.' && name !== '..') entries.push({ name, attributes });
      }
      return entries;
    } catch (error) {
      if (error instanceof SftpError && error.code === FX.eof) return undefined;
      throw error;
    }
  }

  private async oneName(type: number, path: string): Promise<string> {
    const fields = await this.request(type, new FieldWriter().string(path), FXP.name);
    fields.u32();
    return fields.string();
  }

  /** @throws SftpError when the server answers with a status other than OK. */
  private async request(type: number, fields: FieldWriter, expected: number): Promise<FieldReader> {
    this.lastId = (this.lastId + 1) >>> 0;
    const id = this.lastId;
    const [answer] = await Promise.all([this.wait(id), this.send(fields.packet(type, id))]);
    if (answer.type === FXP.status) {
      const code = answer.fields.u32();
      if (code !== FX.ok) throw new SftpError(code, answer.fields.string());
    } else if (answer.type !== expected) {
      throw new Error('Unexpected SFTP answer');
    }
    return answer.fields;
  }

  private wait(id: number): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (this.failure === undefined) this.waiting.set(id, { resolve, reject });
      else reject(this.failure);
    });
  }

  /** Resolves when the stream takes more, so that a fast sender does not fill memory. */
  private async send(parts: readonly Uint8Array[]): Promise<void> {
    if (this.failure !== undefined) return;
    let free = true;
    this.stream.cork();
    for (const part of parts) free = this.stream.write(part);
    this.stream.uncork();
    if (free) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        this.stream.off('drain', done).off('close', done);
        resolve();
      };
      this.stream.on('drain', done).on('close', done);
    });
  }

  private receive(chunk: Buffer): void {
    try {
      for (const packet of this.cutter.push(chunk)) {
        const fields = new FieldReader(packet.subarray(1));
        const id = fields.u32();
        const waiting = this.waiting.get(id);
        this.waiting.delete(id);
        waiting?.resolve({ type: packet.readUInt8(0), fields });
      }
    } catch (error) {
      this.stream.destroy();
      this.fail(error as Error);
    }
  }

  private fail(error: Error): void {
    this.failure ??= error;
    const waiting = [...this.waiting.values()];
    this.waiting.clear();
    for (const one of waiting) one.reject(this.failure);
  }
}
