import { Fault } from '@incus/base/fault.js';
import { type Parser, printable, take, violation } from './nbd-wire.js';

const MAGIC = { simple: 0x67446698, structured: 0x668e33ef } as const;
const FLAG_DONE = 1;
const CHUNK = { none: 0, data: 1, hole: 2, status: 5, firstError: 2 ** 15 } as const;
const ERROR_BYTES_MAX = 8192;
/** QEMU sends at most 1 MiB of extents. */
const STATUS_BYTES_MAX = 2 * 1024 ** 2;

/** A request that waits for its reply. */
export interface Pending {
  readonly at: number;
  /** A read fills this buffer. Undefined for block status. */
  readonly target: Buffer | undefined;
  /** The bytes of `target` that have arrived. */
  filled: number;
  /** For block status: pairs of length and flags. */
  extents?: Buffer;
  resolve(result: Buffer): void;
}

/**
 * Parses the replies to the requests in `pending`, by their cookies, and removes those that are answered. An error of the server ends
 * the connection. The chunks of a read must ascend, as QEMU's do.
 */
export function* replies(pending: Map<bigint, Pending>, contextId: number): Parser<never> {
  for (;;) {
    const start = yield* take(16);
    const magic = start.readUInt32BE(0);
    if (magic === MAGIC.simple && start.readUInt32BE(4) !== 0) throw failure(start.readUInt32BE(4), '');
    if (magic !== MAGIC.structured) throw violation('not a structured reply');
    const [isDone, type, cookie] = [(start.readUInt16BE(4) & FLAG_DONE) !== 0, start.readUInt16BE(6), start.readBigUInt64BE(8)];
    const length = (yield* take(4)).readUInt32BE(0);
    const request = pending.get(cookie);
    if (request === undefined) throw violation('unknown cookie');
    if (type >= CHUNK.firstError) throw yield* errorChunk(length);
    if (type === CHUNK.status) yield* statusChunk(request, length, contextId);
    else if (type === CHUNK.data || type === CHUNK.hole) yield* readChunk(request, length, type === CHUNK.hole);
    else if (type !== CHUNK.none || length !== 0 || !isDone) throw violation(`unexpected chunk of type ${type}`);
    if (!isDone) continue;
    const result = request.filled === request.target?.length ? request.target : request.extents;
    if (result === undefined) throw violation('it is incomplete');
    pending.delete(cookie);
    request.resolve(result);
  }
}

const failure = (code: number, message: string): Fault =>
  new Fault('internal', `The NBD server could not read the disk: error ${code}${message && `, ${message}`}`);

function* errorChunk(length: number): Parser<Fault> {
  const payload = yield* take(length, ERROR_BYTES_MAX);
  if (length < 6) return violation('truncated error');
  return failure(payload.readUInt32BE(0), printable(payload.subarray(6, 6 + payload.readUInt16BE(4))));
}

function* readChunk(request: Pending, length: number, isHole: boolean): Parser<void> {
  const { at, target, filled } = request;
  if (target === undefined || (isHole ? length !== 12 : length <= 8)) throw violation('unexpected data');
  const header = yield* take(isHole ? 12 : 8);
  const end = filled + (isHole ? header.readUInt32BE(8) : length - 8);
  if (header.readBigUInt64BE(0) !== BigInt(at + filled) || end === filled || end > target.length) throw violation('data at a wrong offset');
  if (isHole) target.fill(0, filled, end);
  else yield target.subarray(filled, end);
  request.filled = end;
}

function* statusChunk(request: Pending, length: number, contextId: number): Parser<void> {
  if (request.target !== undefined || request.extents !== undefined || length < 12 || length % 8 !== 4)
    throw violation('unexpected block status');
  const payload = yield* take(length, STATUS_BYTES_MAX);
  if (payload.readUInt32BE(0) !== contextId) throw violation('block status of a different context');
  for (let at = 4; at < length; at += 8) if (payload.readUInt32BE(at) === 0) throw violation('empty extent');
  request.extents = payload.subarray(4);
}
