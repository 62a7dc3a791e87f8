import { invalid } from '@incus/base/fault.js';

import { type ParsedInteger, parseInteger } from './go-text.js';

/** One line of `raw.idmap`: host ids shown as other ids inside the container. */
export interface RawIdmapEntry {
  readonly isUid: boolean;
  readonly isGid: boolean;
  readonly hostId: number;
  readonly containerId: number;
  /** How many ids in a row. */
  readonly count: number;
}

/** What is wrong with a `raw.idmap`, or undefined. */
export const rawIdmapError = (value: string): string | undefined => {
  const entries = readRawIdmap(value);
  return typeof entries === 'string' ? entries : undefined;
};

/**
 * Reads lines of `uid|gid|both HOST CONTAINER`, each side an id or a range `first-last`. Where lines overlap, the later one counts.
 *
 * @throws Fault `invalid`.
 */
export function parseRawIdmap(value: string): readonly RawIdmapEntry[] {
  const entries = readRawIdmap(value);
  if (typeof entries === 'string') throw invalid(entries);
  return entries;
}

/** Ids are 32 bits wide; the kernel refuses more. */
const ID_COUNT = 2 ** 32;

function readRawIdmap(value: string): readonly RawIdmapEntry[] | string {
  const entries: RawIdmapEntry[] = [];
  for (const line of value.split('\n').filter((each) => each !== '')) {
    const entry = readLine(line);
    if (typeof entry === 'string') return entry;
    entries.push(entry);
  }
  return entries;
}

function readLine(line: string): RawIdmapEntry | string {
  const [kind = '', outside, inside, ...rest] = line.split(' ');
  if (outside === undefined || inside === undefined || rest.length > 0) return `Invalid ID map line: ${line}`;
  const host = readRange(outside);
  if (typeof host === 'string') return host;
  const container = readRange(inside);
  if (typeof container === 'string') return container;
  if (host.count !== container.count) return `The ID map ranges are of different sizes: ${line}`;
  if (kind !== 'uid' && kind !== 'gid' && kind !== 'both') return `Invalid ID map type: ${line}`;
  return { isUid: kind !== 'gid', isGid: kind !== 'uid', hostId: host.first, containerId: container.first, count: host.count };
}

function readRange(text: string): { readonly first: number; readonly count: number } | string {
  const [from = '', to, ...rest] = text.split('-');
  if (rest.length > 0) return `Invalid ID map range: ${text}`;
  const first: ParsedInteger = parseInteger(from, 'int64', 'ParseInt');
  if (first.error !== undefined) return first.error;
  const last: ParsedInteger = to === undefined ? first : parseInteger(to, 'int64', 'ParseInt');
  if (last.error !== undefined) return last.error;
  if (first.value < 0n || last.value < first.value || last.value >= BigInt(ID_COUNT)) return `Invalid ID map range: ${text}`;
  return { first: Number(first.value), count: Number(last.value - first.value) + 1 };
}
