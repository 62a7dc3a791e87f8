import { nameKey, readName, wireName } from './dns-names.js';

export const QUERY_TYPES = { SOA: 6, IXFR: 251, AXFR: 252 } as const;
export const RESPONSE_CODES = { ok: 0, formatError: 1, failure: 2, noSuchName: 3, notImplemented: 4 } as const;

const TSIG = 250;
const CLASS_ANY = 255;

/** A TSIG record (RFC 8945), with the bytes that it signs. */
export interface Signature {
  readonly key: readonly Buffer[];
  readonly algorithm: readonly Buffer[];
  readonly timeS: number;
  readonly fudgeS: number;
  readonly mac: Buffer;
  /** The message as it was before it was signed. */
  readonly signed: Buffer;
}

export interface DnsQuery {
  readonly id: number;
  readonly recursionDesired: boolean;
  readonly questions: readonly { readonly labels: readonly Buffer[]; readonly type: number; readonly raw: Buffer }[];
  readonly signature: Signature | undefined;
}

/** @returns Undefined if the message is malformed or not a standard query. */
export function readQuery(message: Buffer): DnsQuery | undefined {
  try {
    return parse(message);
  } catch (error) {
    // The message is truncated or has an invalid name.
    if ((error as Error).name === 'RangeError') return undefined;
    throw error;
  }
}

function parse(message: Buffer): DnsQuery | undefined {
  const flags = message.readUInt16BE(2);
  if ((flags & 0xf800) !== 0) return undefined;
  let at = 12;
  const questions: { labels: Buffer[]; type: number; raw: Buffer }[] = [];
  for (let left = message.readUInt16BE(4); left > 0; left--) {
    const { labels, end } = readName(message, at);
    questions.push({ labels, type: message.readUInt16BE(end), raw: message.subarray(end, end + 4) });
    at = end + 4;
  }
  let signature: Signature | undefined;
  const others = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  for (let left = others; left > 0; left--) {
    const { labels, end } = readName(message, at);
    const data = end + 10;
    const next = data + message.readUInt16BE(end + 8);
    if (next > message.length) throw new RangeError('truncated record');
    // TSIG counts only as the last record.
    if (message.readUInt16BE(end) === TSIG && left === 1) signature = readSignature(message, { key: labels, at, data });
    at = next;
  }
  return { id: message.readUInt16BE(0), recursionDesired: (flags & 0x0100) !== 0, questions, signature };
}

function readSignature(message: Buffer, record: { readonly key: Buffer[]; readonly at: number; readonly data: number }): Signature {
  const { labels: algorithm, end } = readName(message, record.data);
  const macBytes = message.readUInt16BE(end + 8);
  const macEnd = end + 10 + macBytes;
  const signed = Buffer.from(message.subarray(0, record.at));
  signed.writeUInt16BE(message.readUInt16BE(macEnd), 0);
  signed.writeUInt16BE(message.readUInt16BE(10) - 1, 10);
  return {
    key: record.key,
    algorithm,
    timeS: message.readUIntBE(end, 6),
    fudgeS: message.readUInt16BE(end + 6),
    mac: message.subarray(end + 10, macEnd),
    signed,
  };
}

/** A record with its value in wire format. */
export interface WireRecord {
  readonly labels: readonly Buffer[];
  readonly ttlS: number;
  readonly code: number;
  readonly data: Buffer;
}

/** Leaves room for a signature in the 64 KiB of a message. */
export const MESSAGE_BYTES_MAX = 64_000;

export interface Answer {
  readonly code: number;
  readonly records: readonly WireRecord[];
  /** Sets the TC flag, so that the client retries over TCP. */
  readonly isTruncated?: boolean;
}

/** Encodes an answer with name compression. A large zone takes several messages. */
export function writeAnswer(query: DnsQuery, { code, records, isTruncated = false }: Answer): Buffer[] {
  const messages: Buffer[] = [];
  let writer = new AnswerWriter(query, code, isTruncated);
  for (const record of records) {
    if (writer.size + record.data.length > MESSAGE_BYTES_MAX) {
      messages.push(writer.end());
      writer = new AnswerWriter({ ...query, questions: [] }, code, false);
    }
    writer.add(record);
  }
  return [...messages, writer.end()];
}

class AnswerWriter {
  size = 12;
  private readonly parts: Buffer[] = [];
  private readonly places = new Map<string, number>();
  private answers = 0;

  constructor(
    private readonly query: DnsQuery,
    private readonly code: number,
    private readonly isTruncated: boolean,
  ) {
    for (const { labels, raw } of query.questions) this.push(this.name(labels), raw);
  }

  add({ labels, ttlS, code, data }: WireRecord): void {
    const name = this.name(labels);
    const facts = Buffer.alloc(10);
    facts.writeUInt16BE(code, 0);
    facts.writeUInt16BE(1, 2);
    facts.writeUInt32BE(ttlS, 4);
    facts.writeUInt16BE(data.length, 8);
    this.push(name, facts, data);
    this.answers++;
  }

  end(): Buffer {
    const header = Buffer.alloc(12);
    header.writeUInt16BE(this.query.id, 0);
    const isAuthoritative = this.code === RESPONSE_CODES.ok;
    const flags = 0x8000 | (isAuthoritative ? 0x0400 : 0) | (this.isTruncated ? 0x0200 : 0) | (this.query.recursionDesired ? 0x0100 : 0);
    header.writeUInt16BE(flags | this.code, 2);
    header.writeUInt16BE(this.query.questions.length, 4);
    header.writeUInt16BE(this.answers, 6);
    return Buffer.concat([header, ...this.parts]);
  }

  private push(...parts: Buffer[]): void {
    for (const part of parts) {
      this.parts.push(part);
      this.size += part.length;
    }
  }

  /** Compresses a name, and records the offset of each suffix for later names. */
  private name(labels: readonly Buffer[]): Buffer {
    const written: Buffer[] = [];
    let at = this.size;
    for (let index = 0; index < labels.length; index++) {
      const key = nameKey(labels.slice(index));
      const place = this.places.get(key);
      if (place !== undefined) {
        const pointer = Buffer.alloc(2);
        pointer.writeUInt16BE(0xc000 | place);
        return Buffer.concat([...written, pointer]);
      }
      if (at < 0x4000) this.places.set(key, at);
      const label = labels[index] ?? Buffer.alloc(0);
      written.push(Buffer.from([label.length]), label);
      at += label.length + 1;
    }
    return Buffer.concat([...written, Buffer.from([0])]);
  }
}

/** Appends the TSIG record to a message. */
export function withSignature(message: Buffer, { key, algorithm, timeS, fudgeS, mac }: Omit<Signature, 'signed'>): Buffer {
  const signed = Buffer.from(message);
  signed.writeUInt16BE(message.readUInt16BE(10) + 1, 10);
  const times = Buffer.alloc(10);
  times.writeUIntBE(timeS, 0, 6);
  times.writeUInt16BE(fudgeS, 6);
  times.writeUInt16BE(mac.length, 8);
  const end = Buffer.alloc(6);
  end.writeUInt16BE(message.readUInt16BE(0), 0);
  const data = Buffer.concat([wireName(algorithm), times, mac, end]);
  const facts = Buffer.alloc(10);
  facts.writeUInt16BE(TSIG, 0);
  facts.writeUInt16BE(CLASS_ANY, 2);
  facts.writeUInt16BE(data.length, 8);
  return Buffer.concat([signed, wireName(key), facts, data]);
}
