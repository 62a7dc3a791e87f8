import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';

/** `volatile.idmap.*` and `volatile.last_state.idmap`: Incus' JSON form of a map, users first, then groups. */
export function idmapJson(ranges: readonly IdRange[]): string {
  const entries = (kind: 'uid' | 'gid') =>
    ranges
      .filter((range) => range.kind === kind || range.kind === 'both')
      .map((range) => ({
        Isuid: kind === 'uid',
        Isgid: kind === 'gid',
        Hostid: range.hostId,
        Nsid: range.containerId,
        Maprange: range.count,
      }));
  return JSON.stringify([...entries('uid'), ...entries('gid')]);
}

/** Reads what {@link idmapJson} wrote: a range each for users and groups. */
export function idmapOf(json: string): IdRange[] {
  const entries = JSON.parse(json) as { Isuid: boolean; Hostid: number; Nsid: number; Maprange: number }[];
  return entries.map(({ Isuid, Hostid, Nsid, Maprange }) => ({
    kind: Isuid ? 'uid' : 'gid',
    containerId: Nsid,
    hostId: Hostid,
    count: Maprange,
  }));
}
