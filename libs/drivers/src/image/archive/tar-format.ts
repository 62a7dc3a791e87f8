import { corrupt } from './corrupt-archive.js';

/**
 * The tar format as bytes: one header block in, one entry out, and back. Reads old tar, ustar, GNU and pax; writes GNU
 * headers, with a pax header in front where only pax can say it (attributes, fractions of seconds, holes).
 *
 * Names are "binary strings": one character per byte (latin1). File names need not be UTF-8 and must survive unchanged.
 */

export const BLOCK_BYTES = 512;

export type TarKind = 'file' | 'directory' | 'symlink' | 'hardlink' | 'character' | 'block' | 'fifo';

/** A hole-aware file: which ranges of the unpacked file the stored bytes are. */
export interface SparseMap {
  readonly realBytes: number;
  /** Undefined: pax 1.0, the ranges are text at the start of the stored bytes. */
  readonly ranges: readonly { readonly offset: number; readonly bytes: number }[] | undefined;
}

export interface TarEntry {
  readonly kind: TarKind;
  /** As in the archive: not normalised, not trusted. */
  readonly name: string;
  readonly linkName: string;
  /** Permission bits with set-id and sticky bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** Seconds since 1970 as decimal text, with a fraction where the archive has one. */
  readonly mtime: string;
  /** Bytes stored after the header, without padding. */
  readonly storedBytes: number;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
  /** Extended attributes: full name (`security.capability`) → value. */
  readonly xattrs: ReadonlyMap<string, Buffer>;
  readonly sparse: SparseMap | undefined;
  /** Of a backup: the POSIX ACLs as GNU tar writes them, as text. */
  readonly acls?: { readonly access: string | undefined; readonly default: string | undefined };
}

/** Records of pax headers: key → value. Repeated keys are kept in order where their order matters (GNU sparse 0.0). */
export type PaxRecords = Map<string, Buffer>;

function text(block: Buffer, offset: number, length: number): string {
  let end = offset;
  while (end < offset + length && block[end] !== 0) end++;
  return end === offset ? '' : block.toString('latin1', offset, end);
}

/** Nearly every field is octal digits up to a NUL or its end, and is read where it is: an image has 100,000 of them. */
function numberAt(block: Buffer, from: number, to: number, what: string): number {
  let value = 0;
  for (let at = from; at < to && block[at] !== 0; at++) {
    const digit = (block[at] ?? 0) - 0x30;
    if (digit < 0 || digit > 7) return parseNumber(block.subarray(from, to), what);
    value = value * 8 + digit;
  }
  return value;
}

/** Octal text, or base 256 where the first bit says so. Negative numbers only occur as times before 1970. */
export function parseNumber(field: Buffer, what: string): number {
  const first = field[0] ?? 0;
  if (first === 0x80 || first === 0xff) {
    let value = first === 0xff ? -1n : 0n;
    for (const byte of field.subarray(1)) value = (value << 8n) | BigInt(byte);
    const number = Number(value);
    if (!Number.isSafeInteger(number)) throw corrupt(`${what} out of range`);
    return number;
  }
  const digits = field
    .toString('latin1')
    .replace(/\0[\s\S]*$/, '')
    .trim();
  if (!/^[0-7]*$/.test(digits)) throw corrupt(`${what} is not a number`);
  return digits === '' ? 0 : Number.parseInt(digits, 8);
}

/** The sum of all bytes with the sum's own field counted as spaces. */
function checksum(block: Buffer): number {
  let sum = 8 * 0x20;
  for (let i = 0; i < BLOCK_BYTES; i++) if (i < 148 || i >= 156) sum += block[i] ?? 0;
  return sum;
}

export const isZeroBlock = (block: Buffer): boolean => block[0] === 0 && block.every((byte) => byte === 0);

/** The fields of one header block, before long names and pax records are taken into account. */
export interface RawHeader {
  readonly type: string;
  readonly name: string;
  readonly linkName: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly size: number;
  readonly mtime: number;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
  /** Only for type `S`: the block itself, which holds the start of the map. */
  readonly block: Buffer;
}

export function parseHeader(block: Buffer): RawHeader {
  if (numberAt(block, 148, 156, 'checksum') !== checksum(block)) throw corrupt('bad header checksum');
  const isUstar = text(block, 257, 6) === 'ustar';
  const isGnu = block.toString('latin1', 257, 265) === 'ustar  \0';
  const prefix = isUstar ? text(block, 345, 155) : '';
  const name = text(block, 0, 100);
  const hasDevice = isUstar || isGnu;
  const size = numberAt(block, 124, 136, 'size');
  if (size < 0) throw corrupt('negative size');
  return {
    type: String.fromCharCode(block[156] ?? 0),
    name: prefix === '' ? name : `${prefix}/${name}`,
    linkName: text(block, 157, 100),
    mode: numberAt(block, 100, 108, 'mode'),
    uid: numberAt(block, 108, 116, 'owner'),
    gid: numberAt(block, 116, 124, 'group'),
    size,
    mtime: numberAt(block, 136, 148, 'time'),
    deviceMajor: hasDevice ? numberAt(block, 329, 337, 'device number') : 0,
    deviceMinor: hasDevice ? numberAt(block, 337, 345, 'device number') : 0,
    block,
  };
}

/** `LENGTH KEY=VALUE\n`, again and again. Values may hold any byte, so nothing is decoded. */
export function parsePax(data: Buffer): { readonly records: PaxRecords; readonly holes: SparsePair[] } {
  const records: PaxRecords = new Map();
  const holes: SparsePair[] = [];
  for (let at = 0; at < data.length && data[at] !== 0;) {
    const space = data.indexOf(0x20, at);
    const digits = space < 0 ? '' : data.toString('latin1', at, space);
    const length = Number(digits);
    if (!/^[1-9][0-9]{0,9}$/.test(digits) || at + length > data.length || data[at + length - 1] !== 0x0a) throw corrupt('bad pax header');
    const equals = data.indexOf(0x3d, space);
    if (equals < 0 || equals >= at + length) throw corrupt('bad pax header');
    const key = data.toString('latin1', space + 1, equals);
    const value = data.subarray(equals + 1, at + length - 1);
    at += length;
    records.set(key, value);
    if (key === 'GNU.sparse.offset') holes.push({ offset: decimal(value, key), bytes: 0 });
    const last = holes.at(-1);
    if (key === 'GNU.sparse.numbytes' && last !== undefined) last.bytes = decimal(value, key);
  }
  return { records, holes };
}

export interface SparsePair {
  offset: number;
  bytes: number;
}

export function decimal(value: Buffer | string, what: string): number {
  const digits = value.toString('latin1');
  const number = Number(digits);
  if (!/^[0-9]+$/.test(digits) || !Number.isSafeInteger(number)) throw corrupt(`${what} is not a number`);
  return number;
}

/** Old GNU sparse: four pairs in the header block, 21 in each block that follows while its flag says so. */
export function parseOldSparse(block: Buffer, isHeader: boolean): { readonly pairs: SparsePair[]; readonly more: boolean } {
  const pairs: SparsePair[] = [];
  const start = isHeader ? 386 : 0;
  const count = isHeader ? 4 : 21;
  for (let i = 0; i < count; i++) {
    const at = start + i * 24;
    if (block[at] === 0) break;
    pairs.push({
      offset: parseNumber(block.subarray(at, at + 12), 'sparse map'),
      bytes: parseNumber(block.subarray(at + 12, at + 24), 'sparse map'),
    });
  }
  return { pairs, more: block[isHeader ? 482 : 504] !== 0 };
}

export const oldSparseRealBytes = (block: Buffer): number => numberAt(block, 483, 495, 'size');

// --- writing ---------------------------------------------------------------------------------------------------------

const TYPE_FLAG: Readonly<Record<TarKind, string>> = {
  file: '0',
  hardlink: '1',
  symlink: '2',
  character: '3',
  block: '4',
  directory: '5',
  fifo: '6',
};

function putNumber(block: Buffer, offset: number, length: number, value: number): void {
  if (value >= 0 && value < 8 ** (length - 1)) {
    for (let at = offset + length - 2, rest = value; at >= offset; at--, rest = Math.floor(rest / 8)) block[at] = 0x30 + (rest % 8);
    return;
  }
  // Base 256, two's complement over the whole field with the top bit as the marker.
  let rest = BigInt(value);
  for (let i = offset + length - 1; i >= offset; i--) {
    block[i] = Number(rest & 0xffn);
    rest >>= 8n;
  }
  block[offset] = value < 0 ? 0xff : 0x80;
}

interface HeaderFields {
  readonly type: string;
  readonly name: string;
  readonly linkName: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly size: number;
  readonly mtime: number;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
}

/** GNU tar looks for holes where this says: in the header block itself (`gnu`), or in the pax records before it. */
type Magic = 'gnu' | 'posix';
const MAGIC: Readonly<Record<Magic, string>> = { gnu: 'ustar  \0', posix: 'ustar\x0000' };

function headerBlock(fields: HeaderFields, magic: Magic): Buffer {
  const block = Buffer.allocUnsafe(BLOCK_BYTES).fill(0);
  block.write(fields.name.slice(0, 100), 0, 'latin1');
  putNumber(block, 100, 8, fields.mode);
  putNumber(block, 108, 8, fields.uid);
  putNumber(block, 116, 8, fields.gid);
  putNumber(block, 124, 12, fields.size);
  putNumber(block, 136, 12, fields.mtime);
  block[156] = fields.type.charCodeAt(0);
  if (fields.linkName !== '') block.write(fields.linkName.slice(0, 100), 157, 'latin1');
  block.write(MAGIC[magic], 257, 'latin1');
  putNumber(block, 329, 8, fields.deviceMajor);
  putNumber(block, 337, 8, fields.deviceMinor);
  putNumber(block, 148, 7, checksum(block));
  block[155] = 0x20;
  return block;
}

const ZEROS = Buffer.alloc(BLOCK_BYTES);

/** Zeros that fill `bytes` up to whole blocks. */
export const padding = (bytes: number): Buffer => ZEROS.subarray(0, (BLOCK_BYTES - (bytes % BLOCK_BYTES)) % BLOCK_BYTES);

/** An entry that only carries data for the next one: long names (`L`, `K`) and pax records (`x`). */
function carrier(type: string, data: Buffer): Buffer[] {
  const name = type === 'x' ? './PaxHeaders/entry' : '././@LongLink';
  const fields = { type, name, linkName: '', mode: 0o644, uid: 0, gid: 0, size: data.length, mtime: 0, deviceMajor: 0, deviceMinor: 0 };
  return [headerBlock(fields, type === 'x' ? 'posix' : 'gnu'), data, padding(data.length)];
}

/** Takes and returns binary strings. */
function paxRecord(key: string, value: string): string {
  const body = ` ${key}=${value}\n`;
  // The length counts its own digits: grow until it is right.
  let length = body.length + 1;
  while (String(length).length + body.length !== length) length = String(length).length + body.length;
  return `${length}${body}`;
}

/** pax 1.0: the ranges as decimal lines, padded to whole blocks, in front of the data. */
export function sparseMapBytes(ranges: NonNullable<SparseMap['ranges']>): Buffer {
  const lines = [ranges.length, ...ranges.flatMap((range) => [range.offset, range.bytes])];
  const map = Buffer.from(`${lines.join('\n')}\n`);
  return Buffer.concat([map, padding(map.length)]);
}

/** Everything that goes before an entry's stored bytes. The name is written as given: normalise it first. */
export function encodeEntry(entry: TarEntry): Buffer {
  const records: string[] = [];
  const wholeSeconds = Math.floor(Number(entry.mtime));
  if (entry.mtime.includes('.')) records.push(paxRecord('mtime', entry.mtime));
  for (const [name, value] of entry.xattrs) records.push(paxRecord(`SCHILY.xattr.${name}`, value.toString('latin1')));
  let map = padding(0);
  if (entry.sparse !== undefined) {
    const marks = { major: '1', minor: '0', name: entry.name, realsize: String(entry.sparse.realBytes) };
    for (const [key, value] of Object.entries(marks)) records.push(paxRecord(`GNU.sparse.${key}`, value));
    if (entry.sparse.ranges !== undefined) map = sparseMapBytes(entry.sparse.ranges);
  }
  const name = entry.kind === 'directory' ? `${entry.name}/` : entry.name;
  const parts: Buffer[] = [];
  if (records.length > 0) parts.push(...carrier('x', Buffer.from(records.join(''), 'latin1')));
  if (name.length > 100) parts.push(...carrier('L', Buffer.from(`${name}\0`, 'latin1')));
  if (entry.linkName.length > 100) parts.push(...carrier('K', Buffer.from(`${entry.linkName}\0`, 'latin1')));
  const size = entry.storedBytes + map.length;
  const { linkName, mode, uid, gid, deviceMajor, deviceMinor } = entry;
  const fields = { type: TYPE_FLAG[entry.kind], name, linkName, mode, uid, gid, size, mtime: wholeSeconds, deviceMajor, deviceMinor };
  const header = headerBlock(fields, records.length > 0 ? 'posix' : 'gnu');
  return parts.length === 0 && map.length === 0 ? header : Buffer.concat([...parts, header, map]);
}

/** Two zero blocks. */
export const endOfArchive = (): Buffer => Buffer.alloc(2 * BLOCK_BYTES);
