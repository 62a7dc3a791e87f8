/** Lists of ports, kept as ranges: `1-65535` is seven bytes of a request, and must not cost 65,535 steps. */

export interface PortRange {
  readonly first: number;
  readonly last: number;
}

export const portCount = (ranges: readonly PortRange[]): number => ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);

/** Each port, in the order of the list. Check `portCount` against a limit first. */
export function expandPorts(ranges: readonly PortRange[]): number[] {
  const ports: number[] = [];
  for (const { first, last } of ranges) for (let port = first; port <= last; port++) ports.push(port);
  return ports;
}

/** Joins each range to the one before it where it continues that one. */
export function joinPortRanges(ranges: readonly PortRange[]): PortRange[] {
  const joined: PortRange[] = [];
  for (const range of ranges) {
    const open = joined.at(-1);
    if (open !== undefined && open.last + 1 === range.first) joined[joined.length - 1] = { first: open.first, last: range.last };
    else joined.push(range);
  }
  return joined;
}

export const portRangeText = ({ first, last }: PortRange): string => (first === last ? String(first) : `${first}-${last}`);

/** Whether two lists name the same ports in the same order. */
export const isSamePorts = (a: readonly PortRange[], b: readonly PortRange[]): boolean =>
  joinPortRanges(a).map(portRangeText).join() === joinPortRanges(b).map(portRangeText).join();
