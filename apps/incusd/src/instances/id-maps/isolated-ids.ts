import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';

/** A range of consecutive host IDs. */
export interface IdSpan {
  readonly start: number;
  readonly count: number;
}

/** The first IDs are shared by all containers that are not isolated. No isolated container gets them. */
const SHARED_COUNT = 65_536;

/**
 * The first host ID of an isolated container: its former one if that range is still free, else the start of the first gap.
 *
 * @param former 0 if it had none.
 * @returns Undefined if no gap is large enough.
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

/** The range that a container owns: the part of its map that counts up from the base, without the entries of `raw.idmap`. */
export function ownSpan(base: number, map: readonly Pick<IdRange, 'containerId' | 'hostId' | 'count'>[]): IdSpan {
  const ends = map.filter(({ containerId, hostId }) => hostId - containerId === base).map(({ hostId, count }) => hostId + count);
  return { start: base, count: Math.max(0, ...ends.map((end) => end - base)) };
}
