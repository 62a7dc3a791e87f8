import { invalid } from '@incus/base/fault.js';
import type { RawIdmapEntry } from '@incus/api/values/raw-idmap.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';

interface Span {
  readonly containerId: number;
  readonly hostId: number;
  readonly count: number;
}

/**
 * Merges the entries of `raw.idmap` into an ID map, and splits the ranges that they overlap.
 * @throws Fault `invalid` for a host ID inside the map's own range: two IDs of the container would map to it
 */
export function mergeRawIdmap(base: readonly IdRange[], entries: readonly RawIdmapEntry[]): readonly IdRange[] {
  if (entries.length === 0) return base;
  const uids = spans(
    base,
    'uid',
    entries.filter((entry) => entry.isUid),
  );
  const gids = spans(
    base,
    'gid',
    entries.filter((entry) => entry.isGid),
  );
  if (JSON.stringify(uids) === JSON.stringify(gids)) return uids.map((span) => ({ kind: 'both', ...span }));
  return [...uids.map((span) => ({ kind: 'uid' as const, ...span })), ...gids.map((span) => ({ kind: 'gid' as const, ...span }))];
}

function spans(base: readonly IdRange[], kind: 'uid' | 'gid', entries: readonly RawIdmapEntry[]): Span[] {
  const result: Span[] = base
    .filter((range) => range.kind === kind || range.kind === 'both')
    .map(({ containerId, hostId, count }) => ({ containerId, hostId, count }));
  for (const entry of entries) {
    if (base.some((range) => entry.hostId < range.hostId + range.count && range.hostId < entry.hostId + entry.count)) {
      throw invalid('Host ID is in the range of subids');
    }
    const cut = result.filter(
      (span) => span.containerId < entry.containerId + entry.count && entry.containerId < span.containerId + span.count,
    );
    for (const span of cut) result.splice(result.indexOf(span), 1, ...without(span, entry));
    result.push({ containerId: entry.containerId, hostId: entry.hostId, count: entry.count });
  }
  return result.sort((a, b) => a.containerId - b.containerId);
}

/** What is left of a span when the ids of `hole` are taken out. */
function without(span: Span, hole: RawIdmapEntry): Span[] {
  const end = span.containerId + span.count;
  const holeEnd = hole.containerId + hole.count;
  const before = { ...span, count: Math.max(0, hole.containerId - span.containerId) };
  const skipped = holeEnd - span.containerId;
  const after = { containerId: holeEnd, hostId: span.hostId + skipped, count: Math.max(0, end - holeEnd) };
  return [before, after].filter((part) => part.count > 0);
}
