/**
 * The format of a history file: one ring of rows for each range, one after the other, without a header.
 *
 * A row has the number of its step (seconds since 1970, divided by the length of a step), the seconds that were measured in it, an
 * average for each series, and a checksum. A row counts only if number and checksum are right. So old rows need no clearing, and a
 * torn write, a short file or a jump of the clock needs no repair.
 */

import { crc32c } from '@incus/base/crc32.js';
import type { UsageRange, UsageSeries } from '@incus/api/host/usage.js';

/** In the order of a row. */
export const SERIES = [
  'cpu',
  'memory',
  'disk',
  'disk_read',
  'disk_write',
  'network_received',
  'network_sent',
] as const satisfies readonly (keyof UsageSeries)[];

/** Averages over a time, in the order of {@link SERIES}. NaN: not measured. */
export interface Sample {
  /** Milliseconds since 1970. */
  readonly fromMs: number;
  readonly toMs: number;
  readonly values: readonly number[];
}

export interface Row {
  readonly seconds: number;
  readonly values: readonly number[];
}

export interface Ring {
  readonly stepSeconds: number;
  readonly rows: number;
  /** How many rows the rings before it have. */
  readonly firstRow: number;
}

export const RINGS: Readonly<Record<UsageRange, Ring>> = {
  hour: { stepSeconds: 10, rows: 360, firstRow: 0 },
  day: { stepSeconds: 300, rows: 288, firstRow: 360 },
  month: { stepSeconds: 7_200, rows: 360, firstRow: 648 },
  year: { stepSeconds: 86_400, rows: 365, firstRow: 1_008 },
};

const VALUES_AT = 8;
const CHECKSUM_AT = VALUES_AT + 4 * SERIES.length;
export const ROW_BYTES = CHECKSUM_AT + 4;
export const FILE_BYTES = (RINGS.year.firstRow + RINGS.year.rows) * ROW_BYTES;

export const stepAt = ({ stepSeconds }: Ring, ms: number): number => Math.floor(ms / 1000 / stepSeconds);

/** Within its ring. */
export const rowIndexOf = ({ rows }: Ring, step: number): number => ((step % rows) + rows) % rows;

/** @returns Undefined if the bytes hold a different step, or no valid row. */
export function decodeRow(bytes: Buffer, at: number, step: number): Row | undefined {
  if (bytes.readUInt32LE(at) !== step || bytes.readUInt32LE(at + CHECKSUM_AT) !== crc32c(bytes.subarray(at, at + CHECKSUM_AT)))
    return undefined;
  return { seconds: bytes.readFloatLE(at + 4), values: SERIES.map((_, index) => bytes.readFloatLE(at + VALUES_AT + 4 * index)) };
}

export function encodeRow(bytes: Buffer, at: number, step: number, { seconds, values }: Row): void {
  bytes.writeUInt32LE(step >>> 0, at);
  bytes.writeFloatLE(seconds, at + 4);
  for (const [index, value] of values.entries()) bytes.writeFloatLE(value, at + VALUES_AT + 4 * index);
  bytes.writeUInt32LE(crc32c(bytes.subarray(at, at + CHECKSUM_AT)), at + CHECKSUM_AT);
}

/** The averages of both, weighted by their measured time. */
export function mergeRows(known: Row | undefined, added: Row): Row {
  if (known === undefined) return added;
  const seconds = known.seconds + added.seconds;
  const values = added.values.map((value, index) => {
    const before = known.values[index] ?? Number.NaN;
    if (Number.isNaN(value)) return before;
    return Number.isNaN(before) ? value : before + ((value - before) * added.seconds) / seconds;
  });
  return { seconds, values };
}

/** Spreads samples over the steps that they cover. Steps that the last sample has pushed out of the ring are left out. */
export function rowsOf(ring: Ring, samples: readonly Sample[]): Map<number, Row> {
  const rows = new Map<number, Row>();
  const stepMs = ring.stepSeconds * 1000;
  const oldest = stepAt(ring, (samples.at(-1)?.toMs ?? 0) - 1) - ring.rows + 1;
  for (const { fromMs, toMs, values } of samples) {
    for (let step = Math.max(oldest, stepAt(ring, fromMs)); step * stepMs < toMs; step++) {
      const seconds = (Math.min(toMs, (step + 1) * stepMs) - Math.max(fromMs, step * stepMs)) / 1000;
      if (seconds > 0) rows.set(step, mergeRows(rows.get(step), { seconds, values }));
    }
  }
  return rows;
}
