/** Numbers of the SFTP protocol, version 3 (draft-ietf-secsh-filexfer-02). */
export const Packet = {
  Init: 1,
  Version: 2,
  Open: 3,
  Close: 4,
  Read: 5,
  Write: 6,
  LStat: 7,
  FStat: 8,
  SetStat: 9,
  FSetStat: 10,
  OpenDir: 11,
  ReadDir: 12,
  Remove: 13,
  MkDir: 14,
  RmDir: 15,
  RealPath: 16,
  Stat: 17,
  Rename: 18,
  ReadLink: 19,
  Symlink: 20,
  Status: 101,
  Handle: 102,
  Data: 103,
  Name: 104,
  Attrs: 105,
  Extended: 200,
} as const;

export const SftpStatus = { Ok: 0, Eof: 1, NoSuchFile: 2, PermissionDenied: 3, Failure: 4, Unsupported: 8 } as const;

export const OpenFlag = { Read: 1, Write: 2, Append: 4, Create: 8, Truncate: 16, Exclusive: 32 } as const;

const HAS = { size: 1, owner: 2, mode: 4, times: 8, extended: 0x8000_0000 };
const KIND_MASK = 0o170000;

/** What is known about a file. Fields the other side left out are undefined. */
export interface FileAttributes {
  readonly size?: number;
  readonly uid?: number;
  readonly gid?: number;
  /** Type and permission bits as in stat(2). */
  readonly mode?: number;
  /** Seconds since 1970. */
  readonly accessed?: number;
  readonly modified?: number;
}

const isKind = (attributes: FileAttributes, kind: number): boolean => ((attributes.mode ?? 0) & KIND_MASK) === kind;
export const isDirectory = (attributes: FileAttributes): boolean => isKind(attributes, 0o040000);
export const isSymlink = (attributes: FileAttributes): boolean => isKind(attributes, 0o120000);
export const isRegular = (attributes: FileAttributes): boolean => isKind(attributes, 0o100000);

/** Builds the body of one packet. */
export class PacketWriter {
  private readonly parts: Uint8Array[] = [];

  byte(value: number): this {
    this.parts.push(Buffer.from([value]));
    return this;
  }

  uint32(value: number): this {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(value >>> 0);
    this.parts.push(bytes);
    return this;
  }

  uint64(value: number): this {
    const bytes = Buffer.allocUnsafe(8);
    bytes.writeBigUInt64BE(BigInt(value));
    this.parts.push(bytes);
    return this;
  }

  bytes(value: Uint8Array): this {
    this.uint32(value.length);
    this.parts.push(value);
    return this;
  }

  text(value: string): this {
    return this.bytes(Buffer.from(value));
  }

  attributes({ size, uid, gid, mode, accessed, modified }: FileAttributes): this {
    const owner = uid !== undefined && gid !== undefined;
    const times = accessed !== undefined && modified !== undefined;
    this.uint32(
      (size === undefined ? 0 : HAS.size) | (owner ? HAS.owner : 0) | (mode === undefined ? 0 : HAS.mode) | (times ? HAS.times : 0),
    );
    if (size !== undefined) this.uint64(size);
    if (owner) this.uint32(uid).uint32(gid);
    if (mode !== undefined) this.uint32(mode);
    if (times) this.uint32(accessed).uint32(modified);
    return this;
  }

  /** The packet with its length in front, as buffers to be written in order. */
  finish(): Uint8Array[] {
    const length = this.parts.reduce((sum, part) => sum + part.length, 0);
    const head = Buffer.allocUnsafe(4);
    head.writeUInt32BE(length);
    return [head, ...this.parts];
  }
}

/** Reads the body of one packet, front to back. */
export class PacketReader {
  private at = 0;

  constructor(private readonly body: Buffer) {}

  byte(): number {
    return this.body.readUInt8(this.at++);
  }

  uint32(): number {
    this.at += 4;
    return this.body.readUInt32BE(this.at - 4);
  }

  uint64(): number {
    this.at += 8;
    return Number(this.body.readBigUInt64BE(this.at - 8));
  }

  bytes(): Buffer {
    const length = this.uint32();
    if (this.at + length > this.body.length) throw new Error('sftp: packet too short');
    this.at += length;
    return this.body.subarray(this.at - length, this.at);
  }

  text(): string {
    return this.bytes().toString();
  }

  attributes(): FileAttributes {
    const flags = this.uint32();
    const size = flags & HAS.size ? this.uint64() : undefined;
    const [uid, gid] = flags & HAS.owner ? [this.uint32(), this.uint32()] : [];
    const mode = flags & HAS.mode ? this.uint32() : undefined;
    const [accessed, modified] = flags & HAS.times ? [this.uint32(), this.uint32()] : [];
    if ((flags & HAS.extended) !== 0) {
      for (let count = this.uint32(); count > 0; count--) {
        this.bytes();
        this.bytes();
      }
    }
    return { size, uid, gid, mode, accessed, modified };
  }
}
