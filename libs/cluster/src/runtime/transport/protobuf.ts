/**
 * The wire format of Protocol Buffers, as far as `proto/incusd/v1` needs it: varints and length-delimited fields. It is
 * faster than protobufjs (docs/decisions/0027-libraries.md): it copies each entry once, and allocates no object per field.
 */

/** The received bytes are not a valid message. */
export class Malformed extends Error {
  override readonly name = 'Malformed';
}

const VARINT = 0;
const FIXED64 = 1;
const LENGTH_DELIMITED = 2;
const FIXED32 = 5;

/** The length of a nested message is written after its content, so it is a varint padded to a fixed size. Every decoder accepts that. */
const NESTED_LENGTH_BYTES = 4;
const NESTED_BYTES_MAX = 2 ** 28 - 1;
const FIRST_BYTES = 1024;

/** Appends fields to one growing buffer. Fields with the value 0, false or '' are left out, as in proto3. */
export class ProtobufWriter {
  private buffer = Buffer.allocUnsafe(FIRST_BYTES);
  private at = 0;

  get length(): number {
    return this.at;
  }

  uint(field: number, value: number): this {
    return value === 0 ? this : this.presentUint(field, value);
  }

  /** Written even if 0: members of a oneof and `optional`. */
  presentUint(field: number, value: number): this {
    this.reserve(16);
    this.tag(field, VARINT);
    this.varint(value);
    return this;
  }

  bigUint(field: number, value: bigint): this {
    if (value === 0n) return this;
    this.reserve(16);
    this.tag(field, VARINT);
    let rest = value;
    for (; rest >= 0x80n; rest >>= 7n) this.buffer[this.at++] = Number(rest & 0x7fn) | 0x80;
    this.buffer[this.at++] = Number(rest);
    return this;
  }

  bool(field: number, value: boolean): this {
    return this.uint(field, value ? 1 : 0);
  }

  text(field: number, value: string): this {
    return value === '' ? this : this.bytes(field, Buffer.from(value));
  }

  bytes(field: number, value: Uint8Array): this {
    this.reserve(16 + value.length);
    this.tag(field, LENGTH_DELIMITED);
    this.varint(value.length);
    this.buffer.set(value, this.at);
    this.at += value.length;
    return this;
  }

  nested(field: number, write: (writer: ProtobufWriter) => void): this {
    this.reserve(16);
    this.tag(field, LENGTH_DELIMITED);
    const lengthAt = this.at;
    this.at += NESTED_LENGTH_BYTES;
    write(this);
    let length = this.at - lengthAt - NESTED_LENGTH_BYTES;
    if (length > NESTED_BYTES_MAX) throw new RangeError('A nested message is too long');
    for (let byte = 0; byte < NESTED_LENGTH_BYTES; byte++) {
      this.buffer[lengthAt + byte] = (length & 0x7f) | (byte < NESTED_LENGTH_BYTES - 1 ? 0x80 : 0);
      length >>>= 7;
    }
    return this;
  }

  /** Discards everything after the first `length` bytes. */
  truncate(length: number): void {
    this.at = length;
  }

  /** Returns the encoded bytes. Do not use the writer afterwards. */
  finish(): Buffer {
    return this.buffer.subarray(0, this.at);
  }

  private tag(field: number, wireType: number): void {
    this.varint(field * 8 + wireType);
  }

  private varint(value: number): void {
    let rest = value;
    // Bit operations work on 32 bits only.
    for (; rest > 0x7fffffff; rest = Math.floor(rest / 128)) this.buffer[this.at++] = (rest % 128) | 0x80;
    for (; rest >= 0x80; rest >>>= 7) this.buffer[this.at++] = (rest & 0x7f) | 0x80;
    this.buffer[this.at++] = rest;
  }

  private reserve(bytes: number): void {
    const needed = this.at + bytes;
    if (needed <= this.buffer.length) return;
    // With room for the small fields that follow a large command, which would otherwise cause a second copy of it.
    const larger = Buffer.allocUnsafeSlow(Math.max(needed + FIRST_BYTES, 2 * this.buffer.length));
    larger.set(this.buffer.subarray(0, this.at));
    this.buffer = larger;
  }
}

/** Walks over the fields of one message: `while (reader.next()) switch (reader.field) …`. Unread fields are skipped. */
export class ProtobufReader {
  field = 0;
  private wireType = VARINT;
  private at = 0;
  private valueAt = 0;
  private number = 0;

  constructor(private readonly source: Uint8Array) {}

  /** @throws Malformed */
  next(): boolean {
    if (this.at >= this.source.length) return false;
    const tag = this.varint();
    this.field = Math.floor(tag / 8);
    this.wireType = tag % 8;
    if (this.field === 0) throw new Malformed('field number 0');
    this.valueAt = this.at;
    if (this.wireType === VARINT) this.number = this.varint();
    else if (this.wireType === LENGTH_DELIMITED) {
      const length = this.varint();
      this.valueAt = this.at;
      this.at += length;
    } else if (this.wireType === FIXED64) this.at += 8;
    else if (this.wireType === FIXED32) this.at += 4;
    else throw new Malformed(`wire type ${String(this.wireType)}`);
    if (this.at > this.source.length) throw new Malformed('ends within a field');
    return true;
  }

  uint(): number {
    this.expect(VARINT);
    if (this.number > Number.MAX_SAFE_INTEGER) throw new Malformed('number beyond 2^53');
    return this.number;
  }

  bigUint(): bigint {
    this.expect(VARINT);
    let value = 0n;
    for (let at = this.at - 1; at >= this.valueAt; at--) value = (value << 7n) | BigInt(this.source[at]! & 0x7f);
    return BigInt.asUintN(64, value);
  }

  bool(): boolean {
    this.expect(VARINT);
    return this.number !== 0;
  }

  text(): string {
    const { buffer, byteOffset, length } = this.bytes();
    return Buffer.from(buffer, byteOffset, length).toString();
  }

  /** A view, not a copy. */
  bytes(): Uint8Array {
    this.expect(LENGTH_DELIMITED);
    const { buffer, byteOffset } = this.source;
    return new Uint8Array(buffer, byteOffset + this.valueAt, this.at - this.valueAt);
  }

  nested(): ProtobufReader {
    return new ProtobufReader(this.bytes());
  }

  private expect(wireType: number): void {
    if (this.wireType !== wireType) throw new Malformed(`field ${String(this.field)} has wire type ${String(this.wireType)}`);
  }

  /** Inexact beyond 2^53. */
  private varint(): number {
    let value = 0;
    let factor = 1;
    for (let count = 0; count < 10; count++) {
      const byte = this.source[this.at++];
      if (byte === undefined) throw new Malformed('ends within a number');
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
      factor *= 128;
    }
    throw new Malformed('number of more than 10 bytes');
  }
}
