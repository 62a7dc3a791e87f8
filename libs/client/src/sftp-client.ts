import type { Duplex } from 'node:stream';
import { Readable, Writable } from 'node:stream';
import type { IncusClient } from './incus-client.js';
import { path } from './incus-client.js';
import type { FileAttributes } from './sftp-packets.js';
import { OpenFlag, Packet, PacketReader, PacketWriter, SftpStatus } from './sftp-packets.js';

/** About what an entry of a directory costs besides its name. */
const ENTRY_BYTES = 64;

const VERSION = 3;
/** Largest packet accepted, in bytes; a server that sends more is not speaking SFTP. */
const PACKET_BYTES_MAX = 256 * 1024;
/** A type and an ID. */
const PACKET_BYTES_MIN = 5;
/** Data per read or write. Servers must take 32 KiB (§3 of the draft). */
const CHUNK_BYTES = 32 * 1024;
/** What the stock client writes at once, and so every Incus server and agent takes. Stock servers answer reads with less. */
const INCUS_WRITE_BYTES = 128 * 1024;
/** Data on its way at once for one file: enough to fill the pipe, little enough not to fill memory. */
const IN_FLIGHT_BYTES = 1024 * 1024;

/** The other side refused. Messages are those of the Go library stock clients use. */
export class SftpError extends Error {
  override readonly name = 'SftpError';

  constructor(
    /** One of SftpStatus. */
    readonly code: number,
    /** The server's own words, such as `directory not empty`. */
    readonly detail: string,
  ) {
    super(wordsFor(code, detail));
  }

  /** After a change of owner: the instance has no such ID. */
  get isUnmappedOwner(): boolean {
    return /invalid argument|value too large/.test(this.detail);
  }
}

function wordsFor(code: number, detail: string): string {
  if (code === SftpStatus.NoSuchFile) return 'file does not exist';
  if (code === SftpStatus.PermissionDenied) return 'permission denied';
  const names: Readonly<Record<number, string>> = {
    1: 'SSH_FX_EOF',
    4: 'SSH_FX_FAILURE',
    5: 'SSH_FX_BAD_MESSAGE',
    8: 'SSH_FX_OP_UNSUPPORTED',
  };
  return `sftp: "${detail}" (${names[code] ?? `SSH_FX_${code}`})`;
}

export const isMissing = (error: unknown): boolean => error instanceof SftpError && error.code === SftpStatus.NoSuchFile;

export interface DirectoryEntry {
  readonly name: string;
  readonly attributes: FileAttributes;
}

/** A file that stays open. Its methods reach that file, whatever its path leads to by then. Its streams do not close it. */
export interface OpenFile {
  writer(): Writable;
  reader(): Readable;
  stat(): Promise<FileAttributes>;
  setStat(attributes: FileAttributes): Promise<void>;
  /** Writes it to the disk, if the server can be asked for that. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

interface Reply {
  readonly type: number;
  readonly body: PacketReader;
}

interface Waiting {
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: Error) => void;
}

/** Files over SFTP version 3. Requests may overlap; replies are matched by number. */
export class SftpClient {
  private readonly waiting = new Map<number, Waiting>();
  private nextId = 1;
  private buffered: Buffer[] = [];
  /** How many bytes the next packet lacks at least. */
  private missing = 0;
  private ended: Error | undefined;
  private onVersion: (() => void) | undefined;

  private constructor(
    private readonly connection: Duplex,
    private readonly chunkBytes: number,
    /** @internal For the streams. */
    readonly writeBytes: number,
  ) {}

  /** Files of an instance, running or not. */
  static async ofInstance(client: IncusClient, instance: string): Promise<SftpClient> {
    return SftpClient.at(client, path`/1.0/instances/${instance}`);
  }

  /** Files of a custom volume. Its snapshots have files to read: `volume/snapshot`. */
  static async ofVolume(client: IncusClient, pool: string, volume: string): Promise<SftpClient> {
    await client.requireExtension('custom_volume_sftp');
    return SftpClient.at(client, path`/1.0/storage-pools/${pool}/volumes/custom/${volume}`);
  }

  /** Files of whatever has an address in the API, and `/sftp` below it. @param paths The server refuses one that is on a disk of a stopped container. */
  static async at(client: IncusClient, url: string, paths: readonly string[] = []): Promise<SftpClient> {
    const query = new URLSearchParams(paths.map((one): [string, string] => ['x-path', one]));
    const { socket, head } = await client.upgrade(`${url}/sftp${query.size > 0 ? `?${query}` : ''}`, 'sftp');
    const sftp = new SftpClient(socket, CHUNK_BYTES, INCUS_WRITE_BYTES);
    await sftp.start(head);
    return sftp;
  }

  /** Speaks SFTP on any connection. @param chunkBytes Data per request, for a server that is known to take more than it must. */
  static async over(connection: Duplex, head: Buffer = Buffer.alloc(0), chunkBytes = CHUNK_BYTES): Promise<SftpClient> {
    const client = new SftpClient(connection, chunkBytes, chunkBytes);
    await client.start(head);
    return client;
  }

  private start(head: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      this.onVersion = resolve;
      this.waiting.set(0, { resolve: () => resolve(), reject });
      this.connection.on('data', (chunk: Buffer) => this.receive(chunk));
      this.connection.on('error', (error: Error) => this.fail(error));
      for (const event of ['end', 'close']) this.connection.on(event, () => this.fail(new Error('connection lost')));
      this.send(new PacketWriter().byte(Packet.Init).uint32(VERSION));
      if (head.length > 0) this.receive(head);
    });
  }

  close(): void {
    this.connection.destroy();
  }

  async stat(file: string): Promise<FileAttributes> {
    return (await this.request(Packet.Stat, (packet) => packet.text(file), Packet.Attrs)).attributes();
  }

  /** Of the link itself, where it is one. */
  async lstat(file: string): Promise<FileAttributes> {
    return (await this.request(Packet.LStat, (packet) => packet.text(file), Packet.Attrs)).attributes();
  }

  setStat(file: string, attributes: FileAttributes): Promise<void> {
    return this.command(Packet.SetStat, (packet) => packet.text(file).attributes(attributes));
  }

  mkdir(dir: string, attributes: FileAttributes = {}): Promise<void> {
    return this.command(Packet.MkDir, (packet) => packet.text(dir).attributes(attributes));
  }

  rmdir(dir: string): Promise<void> {
    return this.command(Packet.RmDir, (packet) => packet.text(dir));
  }

  /** A file or a link. */
  remove(file: string): Promise<void> {
    return this.command(Packet.Remove, (packet) => packet.text(file));
  }

  rename(from: string, to: string): Promise<void> {
    return this.command(Packet.Rename, (packet) => packet.text(from).text(to));
  }

  /** The order of the two on the wire is OpenSSH's, not the draft's; everybody does it this way. */
  symlink(target: string, link: string): Promise<void> {
    return this.command(Packet.Symlink, (packet) => packet.text(target).text(link));
  }

  readLink(link: string): Promise<string> {
    return this.singleName(Packet.ReadLink, link);
  }

  realPath(file: string): Promise<string> {
    return this.singleName(Packet.RealPath, file);
  }

  async readDir(dir: string, bytesMax = Number.POSITIVE_INFINITY): Promise<DirectoryEntry[]> {
    const handle = await this.handle(Packet.OpenDir, (packet) => packet.text(dir));
    const entries: DirectoryEntry[] = [];
    try {
      let bytes = 0;
      for (let names = await this.names(handle); names.length > 0; names = await this.names(handle)) {
        bytes += names.reduce((sum, { name }) => sum + name.length + ENTRY_BYTES, 0);
        if (bytes > bytesMax) throw new Error(`The directory has more than ${entries.length} entries, which is too many to list. Use SFTP`);
        entries.push(...names);
      }
    } finally {
      await this.closeHandle(handle);
    }
    return entries.filter(({ name }) => name !== '.' && name !== '..');
  }

  /** The content of a file, read ahead. */
  createReadStream(file: string): Readable {
    return contentStream(this.chunks(() => this.openFile(file, OpenFlag.Read), 0));
  }

  /** As {@link createReadStream}, from an offset. It rejects if the file cannot be opened. */
  async openReadStream(file: string, offset = 0): Promise<Readable> {
    const handle = await this.openFile(file, OpenFlag.Read);
    return contentStream(this.chunks(() => Promise.resolve(handle), offset));
  }

  /** Replaces the content of a file, creating it if need be. `finish` comes when the other side has everything. */
  createWriteStream(file: string, attributes: FileAttributes = {}): Writable {
    return new SftpWriteStream(this, () => this.openFile(file, writeFlags(false), attributes));
  }

  /** As {@link createWriteStream}, and it can append. It rejects if the file cannot be opened. */
  async openWriteStream(file: string, attributes: FileAttributes = {}, { append = false } = {}): Promise<Writable> {
    const handle = await this.openFile(file, writeFlags(append), attributes);
    return new SftpWriteStream(this, () => Promise.resolve(handle));
  }

  /**
   * As {@link createWriteStream}, for large files: it reuses a few buffers, because fresh memory costs more than sending it.
   * @param fill Puts the next bytes into a buffer. It returns their number, and 0 at the end.
   */
  async upload(file: string, fill: (buffer: Buffer) => number): Promise<void> {
    const handle = await this.openFile(file, writeFlags(false));
    const inFlight: Promise<Buffer>[] = [];
    try {
      for (let offset = 0; ;) {
        const isFull = inFlight.length * this.writeBytes >= IN_FLIGHT_BYTES;
        const buffer = isFull ? await inFlight.shift()! : Buffer.allocUnsafe(this.writeBytes);
        const count = fill(buffer);
        if (count === 0) break;
        const written = this.writeAt(handle, offset, buffer.subarray(0, count)).then(() => buffer);
        written.catch(() => undefined); // It is reported in order.
        inFlight.push(written);
        offset += count;
      }
      await Promise.all(inFlight);
    } finally {
      await Promise.allSettled(inFlight);
      if (this.ended === undefined) await this.closeHandle(handle);
    }
  }

  /** @param flags Of `OpenFlag`. */
  async open(file: string, flags: number, attributes: FileAttributes = {}): Promise<OpenFile> {
    const handle = await this.openFile(file, flags, attributes);
    const opened = (): Promise<Buffer> => Promise.resolve(handle);
    const isUnsupported = (error: unknown): boolean => error instanceof SftpError && error.code === SftpStatus.Unsupported;
    return {
      writer: () => new SftpWriteStream(this, opened, true),
      reader: () => contentStream(this.chunks(opened, 0, true)),
      stat: async () => (await this.request(Packet.FStat, (packet) => packet.bytes(handle), Packet.Attrs)).attributes(),
      setStat: (wanted) => this.command(Packet.FSetStat, (packet) => packet.bytes(handle).attributes(wanted)),
      sync: () =>
        this.command(Packet.Extended, (packet) => packet.text('fsync@openssh.com').bytes(handle)).catch((error: unknown) =>
          isUnsupported(error) ? undefined : Promise.reject(error),
        ),
      close: () => this.closeHandle(handle),
    };
  }

  /** @internal For the streams. */
  openFile(file: string, flags: number, attributes: FileAttributes = {}): Promise<Buffer> {
    return this.handle(Packet.Open, (packet) => packet.text(file).uint32(flags).attributes(attributes));
  }

  /** @internal For the streams. */
  writeAt(handle: Buffer, offset: number, data: Uint8Array): Promise<void> {
    return this.command(Packet.Write, (packet) => packet.bytes(handle).uint64(offset).bytes(data));
  }

  /** @internal For the streams. */
  closeHandle(handle: Buffer): Promise<void> {
    return this.command(Packet.Close, (packet) => packet.bytes(handle));
  }

  private async *chunks(open: () => Promise<Buffer>, from: number, staysOpen = false): AsyncGenerator<Buffer> {
    const handle = await open();
    const ask = (offset: number, length: number) => {
      const data = this.readAt(handle, offset, length);
      data.catch(() => undefined); // It is reported in order.
      return { offset, length, data };
    };
    const ahead: ReturnType<typeof ask>[] = [];
    try {
      for (let asked = from; ;) {
        for (; ahead.length * this.chunkBytes < IN_FLIGHT_BYTES; asked += this.chunkBytes) ahead.push(ask(asked, this.chunkBytes));
        const { offset, length, data } = ahead.shift()!;
        const chunk = await data;
        if (chunk === undefined || chunk.length === 0) return;
        // A short read need not be the end of the file.
        if (chunk.length < length) ahead.unshift(ask(offset + chunk.length, length - chunk.length));
        yield chunk;
      }
    } finally {
      await Promise.allSettled(ahead.map(({ data }) => data));
      if (this.ended === undefined && !staysOpen) await this.closeHandle(handle);
    }
  }

  /** Undefined at the end of the file. */
  private async readAt(handle: Buffer, offset: number, length: number): Promise<Buffer | undefined> {
    try {
      return (await this.request(Packet.Read, (packet) => packet.bytes(handle).uint64(offset).uint32(length), Packet.Data)).bytes();
    } catch (error) {
      if (error instanceof SftpError && error.code === SftpStatus.Eof) return undefined;
      throw error;
    }
  }

  /** The next entries of an open directory; none at its end. */
  private async names(handle: Buffer): Promise<DirectoryEntry[]> {
    try {
      return readNames(await this.request(Packet.ReadDir, (packet) => packet.bytes(handle), Packet.Name));
    } catch (error) {
      if (error instanceof SftpError && error.code === SftpStatus.Eof) return [];
      throw error;
    }
  }

  private async singleName(type: number, file: string): Promise<string> {
    const [first] = readNames(await this.request(type, (packet) => packet.text(file), Packet.Name));
    if (first === undefined) throw new Error('sftp: empty reply');
    return first.name;
  }

  private async handle(type: number, build: (packet: PacketWriter) => void): Promise<Buffer> {
    return Buffer.from((await this.request(type, build, Packet.Handle)).bytes());
  }

  private async command(type: number, build: (packet: PacketWriter) => void): Promise<void> {
    await this.request(type, build, Packet.Status);
  }

  /** @throws SftpError when the answer is a status other than OK. */
  private async request(type: number, build: (packet: PacketWriter) => void, expected: number): Promise<PacketReader> {
    if (this.ended !== undefined) throw this.ended;
    const id = this.nextId;
    this.nextId = id === 0xffff_ffff ? 1 : id + 1;
    const packet = new PacketWriter().byte(type).uint32(id);
    build(packet);
    const answer = new Promise<Reply>((resolve, reject) => this.waiting.set(id, { resolve, reject }));
    this.send(packet);
    const reply = await answer;
    if (reply.type === Packet.Status) {
      const code = reply.body.uint32();
      if (code !== SftpStatus.Ok) throw new SftpError(code, reply.body.text());
    }
    if (reply.type !== expected) throw new Error(`sftp: unexpected packet ${reply.type}`);
    return reply.body;
  }

  private send(packet: PacketWriter): void {
    this.connection.cork();
    for (const part of packet.finish()) this.connection.write(part);
    this.connection.uncork();
  }

  /** The server may be the agent of a VM, which can send anything. */
  private receive(chunk: Buffer): void {
    this.buffered.push(chunk);
    this.missing -= chunk.length;
    if (this.missing > 0) return;
    let rest = this.buffered.length === 1 ? chunk : Buffer.concat(this.buffered);
    for (;;) {
      this.missing = 4 - rest.length;
      if (this.missing > 0) break;
      const length = rest.readUInt32BE(0);
      if (length > PACKET_BYTES_MAX) return this.fail(new Error('sftp: packet too long'));
      if (length < PACKET_BYTES_MIN) return this.fail(new Error('sftp: packet too short'));
      this.missing = 4 + length - rest.length;
      if (this.missing > 0) break;
      this.handlePacket(new PacketReader(rest.subarray(4, 4 + length)));
      rest = rest.subarray(4 + length);
    }
    this.buffered = rest.length === 0 ? [] : [rest];
  }

  private handlePacket(body: PacketReader): void {
    const type = body.byte();
    if (type === Packet.Version) {
      this.waiting.delete(0);
      this.onVersion?.();
      return;
    }
    const id = body.uint32();
    const waiting = this.waiting.get(id);
    this.waiting.delete(id);
    waiting?.resolve({ type, body });
  }

  private fail(error: Error): void {
    this.ended ??= error;
    for (const { reject } of this.waiting.values()) reject(this.ended);
    this.waiting.clear();
    this.connection.destroy();
  }
}

export const writeFlags = (append: boolean): number => OpenFlag.Write | OpenFlag.Create | (append ? OpenFlag.Append : OpenFlag.Truncate);

const contentStream = (chunks: AsyncGenerator<Buffer>): Readable =>
  Readable.from(chunks, { objectMode: false, highWaterMark: CHUNK_BYTES * 4 });

function readNames(body: PacketReader): DirectoryEntry[] {
  const entries: DirectoryEntry[] = [];
  for (let left = body.uint32(); left > 0; left--) {
    const name = body.text();
    body.text(); // the long form, meant for people
    entries.push({ name, attributes: body.attributes() });
  }
  return entries;
}

class SftpWriteStream extends Writable {
  private fileHandle: Buffer | undefined;
  private offset = 0;
  private readonly pending = new Set<Promise<void>>();
  private failure: Error | undefined;

  constructor(
    private readonly sftp: SftpClient,
    private readonly openFile: () => Promise<Buffer>,
    private readonly staysOpen = false,
  ) {
    super({ highWaterMark: IN_FLIGHT_BYTES });
  }

  override _construct(done: Done): void {
    void report(this.open(), done);
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: Done): void {
    void report(this.sendParts(chunk), done);
  }

  override _final(done: Done): void {
    void report(this.finish(), done);
  }

  private async open(): Promise<void> {
    this.fileHandle = await this.openFile();
  }

  private async sendParts(chunk: Buffer): Promise<void> {
    const { writeBytes } = this.sftp;
    for (let at = 0; at < chunk.length; at += writeBytes) {
      while (this.pending.size * writeBytes >= IN_FLIGHT_BYTES) await Promise.race(this.pending);
      if (this.failure !== undefined) throw this.failure;
      this.sendPart(chunk.subarray(at, at + writeBytes));
    }
  }

  private sendPart(part: Buffer): void {
    const sent = this.sftp
      .writeAt(this.fileHandle!, this.offset, part)
      .catch((error: unknown) => {
        this.failure ??= error instanceof Error ? error : new Error(String(error));
      })
      .finally(() => this.pending.delete(sent));
    this.pending.add(sent);
    this.offset += part.length;
  }

  private async finish(): Promise<void> {
    await Promise.all(this.pending);
    if (!this.staysOpen) await this.sftp.closeHandle(this.fileHandle!);
    if (this.failure !== undefined) throw this.failure;
  }
}

type Done = (error?: Error | null) => void;

async function report(work: Promise<void>, done: Done): Promise<void> {
  try {
    await work;
  } catch (error) {
    done(error instanceof Error ? error : new Error(String(error)));
    return;
  }
  done();
}
