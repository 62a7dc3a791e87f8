import { crc32c } from '@incus/base/crc32.js';
import { Fault } from '@incus/base/fault.js';
import { parseVersioned, STORED_FORMATS } from '@incus/base/stored-formats.js';
import {
  type HardState,
  type LogEntry,
  type LogPosition,
  type MemberId,
  memberId,
  type Membership,
  type Payload,
} from '../../raft/types.js';

/**
 * A segment is a sequence of frames:
 *
 *     magic u8 · kind u8 · length u32 · synced u32 · crc of these u32 · crc of the body u32 · body
 *
 * `length` is the body's. `synced` is how much of this segment was safely on disk when the frame was written: it tells a torn
 * tail from damage. Checksums are seeded with the segment's number and a random number of this log's own: what an older file
 * left in the same blocks, what belongs to another member, and what somebody stored as a value is never taken for a frame.
 * The header has its own, so that no length is believed, and no body summed up, before it is known to be one. All numbers are
 * little-endian.
 */
export const FRAME_BYTES = 18;
export const MAGIC = 0xa7;
const FORMAT = STORED_FORMATS['raft-segment'];

export type LogRecord =
  /** First frame of every segment: all that is needed if the segments before it are gone. */
  | {
      readonly kind: 'head';
      readonly hardState: HardState;
      readonly base: LogPosition;
      readonly membership: Membership;
      readonly last: LogPosition;
      readonly generation: number;
      /** The segments before this one say nothing any more. */
      readonly startsOver: boolean;
      /** Where the frames of the segment before this one end. */
      readonly endOfPrevious: number;
    }
  | { readonly kind: 'hard-state'; readonly hardState: HardState }
  /** Replaces everything from its index on. */
  | { readonly kind: 'entry'; readonly entry: LogEntry }
  | { readonly kind: 'base'; readonly base: LogPosition; readonly membership: Membership }
  /** The member was started for the so many-th time. */
  | { readonly kind: 'start'; readonly generation: number };

const KINDS = ['head', 'hard-state', 'entry', 'base', 'start'] as const;
const PAYLOADS = ['command', 'barrier', 'membership'] as const;

/** What the checksums of a segment begin with. @param salt Drawn once per log, 32 bits. */
export function seedOf(salt: number, segment: number): number {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(segment));
  return crc32c(bytes, salt);
}

/** @param synced Bytes of the segment that are on disk. */
export function encodeFrame(record: LogRecord, seed: number, synced: number): Buffer {
  const body = encodeBody(record);
  const frame = Buffer.allocUnsafe(FRAME_BYTES + body.length);
  frame.writeUInt8(MAGIC, 0);
  frame.writeUInt8(KINDS.indexOf(record.kind), 1);
  frame.writeUInt32LE(body.length, 2);
  frame.writeUInt32LE(synced, 6);
  const headSum = crc32c(frame.subarray(0, 10), seed);
  frame.writeUInt32LE(headSum, 10);
  frame.writeUInt32LE(crc32c(body, headSum), 14);
  frame.set(body, FRAME_BYTES);
  return frame;
}

export interface Frame {
  readonly record: LogRecord;
  readonly synced: number;
  readonly end: number;
}

/** Undefined: no whole, undamaged frame begins here. A command is a part of `file`, not a copy. @throws Fault when a newer version wrote it. */
export function decodeFrame(file: Buffer, offset: number, seed: number): Frame | undefined {
  if (offset + FRAME_BYTES > file.length || file[offset] !== MAGIC) return undefined;
  const headSum = crc32c(file.subarray(offset, offset + 10), seed);
  if (headSum !== file.readUInt32LE(offset + 10)) return undefined;
  const end = offset + FRAME_BYTES + file.readUInt32LE(offset + 2);
  if (end > file.length) return undefined;
  const body = file.subarray(offset + FRAME_BYTES, end);
  if (crc32c(body, headSum) !== file.readUInt32LE(offset + 14)) return undefined;
  const kind = KINDS[file[offset + 1] ?? KINDS.length];
  if (kind === undefined) throw newer('kind of record');
  return { record: decodeBody(kind, body), synced: file.readUInt32LE(offset + 6), end };
}

function encodeBody(record: LogRecord): Buffer {
  if (record.kind === 'hard-state') return encodeHardState(record.hardState);
  if (record.kind !== 'entry') return Buffer.from(JSON.stringify(record.kind === 'head' ? { format: FORMAT, ...record } : record));
  const { term, index, payload } = record.entry;
  const content = encodePayload(payload);
  const body = Buffer.allocUnsafe(17 + content.length);
  body.writeBigUInt64LE(BigInt(term), 0);
  body.writeBigUInt64LE(BigInt(index), 8);
  body.writeUInt8(PAYLOADS.indexOf(payload.kind), 16);
  body.set(content, 17);
  return body;
}

/** As frequent as entries, and read back as often: term u64 · commit u64 · whether there is a vote u8 · for whom. */
function encodeHardState({ term, votedFor, commit }: HardState): Buffer {
  const body = Buffer.allocUnsafe(17 + (votedFor === undefined ? 0 : Buffer.byteLength(votedFor)));
  body.writeBigUInt64LE(BigInt(term), 0);
  body.writeBigUInt64LE(BigInt(commit), 8);
  body.writeUInt8(votedFor === undefined ? 0 : 1, 16);
  if (votedFor !== undefined) body.write(votedFor, 17);
  return body;
}

const decodeHardState = (body: Buffer): HardState => ({
  term: Number(body.readBigUInt64LE(0)),
  votedFor: body[16] === 1 ? memberId(body.toString('utf8', 17)) : undefined,
  commit: Number(body.readBigUInt64LE(8)),
});

function encodePayload(payload: Payload): Uint8Array {
  if (payload.kind === 'command') return payload.command;
  return payload.kind === 'membership' ? Buffer.from(JSON.stringify(payload.membership)) : new Uint8Array();
}

function decodeBody(kind: LogRecord['kind'], body: Buffer): LogRecord {
  if (kind === 'hard-state') return { kind, hardState: decodeHardState(body) };
  if (kind !== 'entry') {
    const record = parseVersioned('raft-segment', body.toString(), 'The cluster log') as LogRecord & { readonly format?: number };
    if (record.kind === 'head' && record.format !== FORMAT) throw newer('format');
    return record;
  }
  const position = { term: Number(body.readBigUInt64LE(0)), index: Number(body.readBigUInt64LE(8)) };
  return { kind, entry: { ...position, payload: decodePayload(PAYLOADS[body.readUInt8(16)], body.subarray(17)) } };
}

function decodePayload(kind: Payload['kind'] | undefined, content: Buffer): Payload {
  if (kind === 'barrier') return { kind };
  if (kind === 'command') return { kind, command: content };
  if (kind === undefined) throw newer('kind of entry');
  const { voters, learners } = JSON.parse(content.toString()) as { voters: MemberId[]; learners: MemberId[] };
  return { kind, membership: { voters, learners } };
}

const newer = (what: string): Fault =>
  new Fault(
    'internal',
    `The cluster log was written by another version of this software: unknown ${what}. Start the version that wrote it`,
  );
