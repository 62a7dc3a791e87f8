/** DNS messages (RFC 1035), as far as the gateway needs them. A guest may send any bytes. */

export const TYPES = { A: 1, CNAME: 5, PTR: 12, MX: 15, TXT: 16, AAAA: 28, SRV: 33, OPT: 41, HTTPS: 65 } as const;
export const CODES = { ok: 0, failed: 2, unknown: 3 } as const;

const HEADER_BYTES = 12;
const NAME_BYTES_MAX = 255;
const LABEL_BYTES_MAX = 63;
const SIZES = { plain: 512, extended: 1_232, tcp: 65_535 };
const FLAGS = { reply: 0x8000, opcode: 0x7800, truncated: 0x0200, wantsRecursion: 0x0100, offersRecursion: 0x0080 };
const CLASS_IN = 1;
const QUESTION_POINTER = 0xc000 | HEADER_BYTES;

export type Transport = 'udp' | 'tcp';

export interface Query {
  /** In lower case. `?` stands for each byte that no host name has, also for a dot within a label. */
  readonly name: string;
  readonly type: number;
  /** The header and the question. */
  readonly head: Buffer;
  /** The largest datagram that the client takes. Undefined without EDNS. */
  readonly udpBytes: number | undefined;
}

export interface Answer {
  readonly code: number;
  /** The data of records with the name and type of the question. */
  readonly records?: readonly Buffer[];
  readonly ttlSeconds?: number;
}

export const shorts = (...values: number[]): Buffer => Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]));

/** With its length before it. */
export const countedText = (text: string): Buffer => Buffer.concat([Buffer.from([text.length]), Buffer.from(text, 'latin1')]);

export const wireName = (name: string): Buffer => Buffer.concat([...name.split('.').filter(Boolean), ''].map(countedText));

/** @returns Undefined unless it is a standard query with one question. */
export function readQuery(message: Buffer): Query | undefined {
  if (message.length <= HEADER_BYTES || (message.readUInt16BE(2) & (FLAGS.reply | FLAGS.opcode)) !== 0) return undefined;
  if (message.readUInt16BE(4) !== 1) return undefined;
  const labels: string[] = [];
  let at = HEADER_BYTES;
  for (let length = message[at]; length !== 0; length = message[at]) {
    if (length === undefined || length > LABEL_BYTES_MAX) return undefined;
    labels.push(message.toString('latin1', at + 1, at + 1 + length).replace(/[^\w-]/g, '?'));
    at += 1 + length;
    if (at - HEADER_BYTES >= NAME_BYTES_MAX) return undefined;
  }
  const end = at + 5;
  if (end > message.length) return undefined;
  const hasOptions = message.length >= end + 5 && message[end] === 0 && message.readUInt16BE(end + 1) === TYPES.OPT;
  return {
    name: labels.join('.').toLowerCase(),
    type: message.readUInt16BE(at + 1),
    head: message.subarray(0, end),
    udpBytes: hasOptions ? message.readUInt16BE(end + 3) : undefined,
  };
}

/** A reply that is too long has the records that fit, for clients that do not ask again by TCP. */
export function writeReply({ head, type, udpBytes }: Query, { code, records = [], ttlSeconds = 0 }: Answer, transport: Transport): Buffer {
  const options = udpBytes === undefined ? [] : [Buffer.concat([Buffer.alloc(1), shorts(TYPES.OPT, SIZES.extended, 0, 0, 0)])];
  const limit = transport === 'tcp' ? SIZES.tcp : Math.min(Math.max(udpBytes ?? 0, SIZES.plain), SIZES.extended);
  let size = head.length + (options[0]?.length ?? 0);
  const fitting: Buffer[] = [];
  for (const data of records) {
    const record = Buffer.concat([shorts(QUESTION_POINTER, type, CLASS_IN, ttlSeconds >> 16, ttlSeconds & 0xffff, data.length), data]);
    size += record.length;
    if (size > limit) break;
    fitting.push(record);
  }
  const truncation = fitting.length < records.length ? FLAGS.truncated : 0;
  const flags = FLAGS.reply | FLAGS.offersRecursion | (head.readUInt16BE(2) & FLAGS.wantsRecursion) | truncation | code;
  const header = shorts(head.readUInt16BE(0), flags, 1, fitting.length, 0, options.length);
  return Buffer.concat([header, head.subarray(HEADER_BYTES), ...fitting, ...options]);
}
