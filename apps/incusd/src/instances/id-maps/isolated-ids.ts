import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';

/** Host ids in a row. */
export interface IdSpan {
  readonly start: number;
  readonly count: number;
}

/** Ids at the beginning that no isolated instance gets: those of every other instance begin there. */
const SHARED_COUNT = 65_536;

/**
 * Where the ids of an isolated instance begin: where they did, if nobody else has them now, else at the first gap.
 *
 * @param former 0: it had none.
 * @returns Undefined when there is no gap large enough.
 */
export function isolatedStart(range: IdSpan, count: number, taken: readonly IdSpan[], former: number): number | undefined {
  const end = range.start + range.count;
  const first = range.start + SHARED_COUNT;
  const isFree = taken.every((span) => former + count <= span.start || span.start + span.count <= former);
  if (former >= first && former + count <= end && isFree) return former;
  let start = first;
  for (const span of [...taken].sort((a, b) => a.start - b.start)) {
    if (start + count <= span.start) break;
    start = Math.max(start, span.start + span.count);
  }
  return start + count <= end ? start : undefined;
}

/** What an instance has of its own: the part of its map that goes straight from the base on, without single ids of `raw.idmap`. */
export function ownSpan(base: number, map: readonly Pick<IdRange, 'containerId' | 'hostId' | 'count'>[]): IdSpan {
  const ends = map.filter(({ containerId, hostId }) => hostId - containerId === base).map(({ hostId, count }) => hostId + count);
  return { start: base, count: Math.max(0, ...ends.map((end) => end - base)) };
}
