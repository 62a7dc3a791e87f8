/** SFTP version 3 on the wire, for the server of the fake drivers. The client is `libs/client/src/sftp-client.ts`. */

export const FXP = {
  init: 1,
  version: 2,
  open: 3,
  close: 4,
  read: 5,
  write: 6,
  lstat: 7,
  fstat: 8,
  setstat: 9,
  fsetstat: 10,
  opendir: 11,
  readdir: 12,
  remove: 13,
  mkdir: 14,
  rmdir: 15,
  realpath: 16,
  stat: 17,
  rename: 18,
  readlink: 19,
  symlink: 20,
  status: 101,
  handle: 102,
  data: 103,
  name: 104,
  attrs: 105,
  extended: 200,
  extendedReply: 201,
} as const;

/** Codes of a status answer. */
export const FX = { ok: 0, eof: 1, noSuchFile: 2, permissionDenied: 3, failure: 4, badMessage: 5, opUnsupported: 8 } as const;

/** Flags of an open. */
export const OPEN = { read: 1, write: 2, append: 4, create: 8, truncate: 16, exclusive: 32 } as const;

const ATTR = { size: 1, uidgid: 2, permissions: 4, acmodtime: 8 } as const;

/** Attributes to set; what is left out stays. Times in seconds. `uid` and `gid` go together, and so do the times. */
export interface SftpAttributesPut {
  readonly size?: number;
  readonly uid?: number;
  readonly gid?: number;
  /** Permission bits. */
  readonly mode?: number;
  readonly atime?: number;
  readonly mtime?: number;
}

/** Attributes as a server tells them; `mode` includes the type of the file. */
export type SftpAttributes = Required<SftpAttributesPut>;

/** Becomes a status packet. */
export class SftpRefusal extends Error {
  constructor(
    /** One of `FX`. */
    readonly code: number,
    message: string,
  ) {
    super(message);
  }
}

/** Builds the fields of a reply. */
export class FieldWriter {
  private readonly parts: Uint8Array[] = [];

  u32(value: number): this {
    const part = Buffer.alloc(4);
    part.writeUInt32BE(value >>> 0);
    this.parts.push(part);
    return this;
  }

  u64(value: number): this {
    const part = Buffer.alloc(8);
    part.writeBigUInt64BE(BigInt(value));
    this.parts.push(part);
    return this;
  }

  bytes(value: Uint8Array): this {
    this.u32(value.length).parts.push(value);
    return this;
  }

  string(value: string): this {
    return this.bytes(Buffer.from(value, 'utf8'));
  }

  attributes(put: SftpAttributesPut): this {
    const owner = put.uid !== undefined && put.gid !== undefined;
    const times = put.atime !== undefined && put.mtime !== undefined;
    const flags =
      (put.size === undefined ? 0 : ATTR.size) |
      (owner ? ATTR.uidgid : 0) |
      (put.mode === undefined ? 0 : ATTR.permissions) |
      (times ? ATTR.acmodtime : 0);
    this.u32(flags);
    if (put.size !== undefined) this.u64(put.size);
    if (owner) this.u32(put.uid).u32(put.gid);
    if (put.mode !== undefined) this.u32(put.mode);
    if (times) this.u32(put.atime).u32(put.mtime);
    return this;
  }

  /** The packet as buffers to be written one after the other: data is not copied. */
  packet(type: number, id: number): Uint8Array[] {
    const head = Buffer.alloc(9);
    const size = this.parts.reduce((sum, part) => sum + part.length, 0);
    head.writeUInt32BE(size + 5);
    head.writeUInt8(type, 4);
    head.writeUInt32BE(id, 5);
    return [head, ...this.parts];
  }
}

/** Takes a request apart. @throws RangeError when it ends early. */
export class FieldReader {
  private at = 0;

  constructor(private readonly buffer: Buffer) {}

  u32(): number {
    this.at += 4;
    return this.buffer.readUInt32BE(this.at - 4);
  }

  u64(): number {
    this.at += 8;
    return Number(this.buffer.readBigUInt64BE(this.at - 8));
  }

  bytes(): Buffer {
    const size = this.u32();
    if (this.at + size > this.buffer.length) throw new RangeError('SFTP request ends early');
    this.at += size;
    return this.buffer.subarray(this.at - size, this.at);
  }

  string(): string {
    return this.bytes().toString('utf8');
  }

  /** Attributes to set, as a client sends them. */
  attributesPut(): SftpAttributesPut {
    const flags = this.u32();
    return {
      ...((flags & ATTR.size) === 0 ? {} : { size: this.u64() }),
      ...((flags & ATTR.uidgid) === 0 ? {} : { uid: this.u32(), gid: this.u32() }),
      ...((flags & ATTR.permissions) === 0 ? {} : { mode: this.u32() }),
      ...((flags & ATTR.acmodtime) === 0 ? {} : { atime: this.u32(), mtime: this.u32() }),
    };
  }
}

/** The longest request, in bytes: what OpenSSH allows. */
const PACKET_BYTES_MAX = 256 * 1024;

/** Cuts a byte stream into packets, without their lengths. Copies only packets that span several chunks. */
export class PacketCutter {
  private chunks: Buffer[] = [];
  private size = 0;

  /** @throws RangeError for a length that no client sends. */
  *push(chunk: Buffer): Generator<Buffer> {
    this.chunks.push(chunk);
    this.size += chunk.length;
    while (this.size >= 4) {
      const length = this.peek(4).readUInt32BE(0);
      if (length < 5 || length > PACKET_BYTES_MAX) throw new RangeError('Malformed SFTP stream');
      if (this.size < length + 4) return;
      yield this.take(length + 4).subarray(4);
    }
  }

  private peek(size: number): Buffer {
    const [first] = this.chunks;
    if (first !== undefined && first.length >= size) return first;
    this.chunks = [Buffer.concat(this.chunks, this.size)];
    return this.chunks[0] ?? Buffer.alloc(0);
  }

  private take(size: number): Buffer {
    const whole = this.peek(size);
    this.chunks[0] = whole.subarray(size);
    if (this.chunks[0].length === 0) this.chunks.shift();
    this.size -= size;
    return whole.subarray(0, size);
  }
}
