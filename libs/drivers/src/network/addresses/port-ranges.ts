import { firstOverlap } from '@incus/base/range-overlap.js';
import { listItems, quote } from '@incus/api/values/go-text.js';
import type { PortRange } from '@incus/api/values/port-range.js';
import { isPort } from '@incus/api/values/value-checks.js';

/** Parses a list such as `80,90-92`. @returns Its ranges in order, or an error message. */
export function parsePorts(list: string | undefined): PortRange[] | string {
  const ranges: PortRange[] = [];
  for (const item of listItems(list)) {
    const [first = '', last = first, ...rest] = item.split('-');
    const error = isPort(first) ?? isPort(last);
    if (error !== undefined || rest.length > 0) return error ?? `Invalid port range ${quote(item)}`;
    if (item.includes('-') && Number(last) <= Number(first)) return 'End port should be higher than start port';
    ranges.push({ first: Number(first), last: Number(last) });
  }
  return ranges;
}

/** The first port that is listed twice for a protocol, and the index of the specification that repeats it. */
export function repeatedPort(
  specifications: readonly { readonly protocol: string; readonly listen: readonly PortRange[] }[],
): { readonly port: number; readonly protocol: string; readonly index: number } | undefined {
  const ranges = specifications.flatMap(({ protocol, listen }, index) => {
    // UDP ports are numbered after those of TCP, so that one search covers both.
    const base = protocol === 'udp' ? 65_536 : 0;
    return listen.map(({ first, last }) => ({ first: base + first, last: base + last, base, protocol, index }));
  });
  const overlap = firstOverlap(ranges);
  if (overlap === undefined) return undefined;
  const { earlier, later } = overlap;
  return { port: Math.max(earlier.first, later.first) - later.base, protocol: later.protocol, index: later.index };
}
