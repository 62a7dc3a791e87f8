import { Fault } from '@incus/base/fault.js';
import { numbers, type Parser, printable, take, violation } from './nbd-wire.js';

const FIXED_NEWSTYLE = 1;
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 } as const;
const OPTION_REPLY_MAGIC = 0x3e889045565a9n;
const REPLY = { ack: 1, info: 3, metaContext: 4, firstError: 2 ** 31 } as const;
const INFO_EXPORT = 0;
const REPLY_BYTES_MAX = 8192;
const REPLIES_MAX = 16;

export interface NbdTarget {
  readonly name: string;
  /** The metadata context of block status, such as `base:allocation`. */
  readonly context: string;
}

export interface Negotiated {
  readonly bytes: number;
  readonly contextId: number;
}

type Send = (message: Buffer) => void;

const counted = (text: string): Buffer => Buffer.concat([numbers(Buffer.byteLength(text)), Buffer.from(text)]);

/** Opens an export, with structured replies and one metadata context. */
export function* handshake({ name, context }: NbdTarget, send: Send): Parser<Negotiated> {
  const greeting = yield* take(18);
  if (greeting.toString('latin1', 0, 16) !== 'NBDMAGICIHAVEOPT' || (greeting.readUInt16BE(16) & FIXED_NEWSTYLE) === 0)
    throw violation('unknown greeting');
  send(numbers(FIXED_NEWSTYLE));
  yield* option(send, OPTION.structuredReply, [], REPLY.ack);
  const contexts = yield* option(send, OPTION.setMetaContext, [counted(name), numbers(1), counted(context)], REPLY.metaContext);
  const chosen = contexts.find((reply) => reply.toString('utf8', 4) === context);
  if (chosen === undefined) throw violation(`it does not offer "${context}"`);
  const infos = yield* option(send, OPTION.go, [counted(name), Buffer.alloc(2)], REPLY.info);
  const bytes = Number(infos.find((reply) => reply.length === 12 && reply.readUInt16BE(0) === INFO_EXPORT)?.readBigUInt64BE(2));
  if (!Number.isSafeInteger(bytes)) throw violation('no valid size of the export');
  return { bytes, contextId: chosen.readUInt32BE(0) };
}

/** @returns The replies of the wanted type. */
function* option(send: Send, code: number, parts: readonly Buffer[], wanted: number): Parser<Buffer[]> {
  const data = Buffer.concat(parts);
  send(Buffer.concat([Buffer.from('IHAVEOPT'), numbers(code, data.length), data]));
  for (const replies: Buffer[] = []; replies.length < REPLIES_MAX;) {
    const header = yield* take(20);
    if (header.readBigUInt64BE(0) !== OPTION_REPLY_MAGIC || header.readUInt32BE(8) !== code) throw violation('not for the option');
    const type = header.readUInt32BE(12);
    const payload = yield* take(header.readUInt32BE(16), REPLY_BYTES_MAX);
    if (type === REPLY.ack) return replies;
    if (type >= REPLY.firstError) throw new Fault('internal', `The NBD server refused option ${code}: ${printable(payload)}`);
    if (type !== wanted) throw violation(`type ${type} for option ${code}`);
    replies.push(payload);
  }
  throw violation(`too many replies to option ${code}`);
}
