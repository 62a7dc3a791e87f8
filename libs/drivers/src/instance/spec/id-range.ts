/** One range of a user namespace's ID map: `count` IDs from `containerId` on are `hostId` and up on the host. */
export interface IdRange {
  readonly kind: 'uid' | 'gid' | 'both';
  readonly containerId: number;
  readonly hostId: number;
  readonly count: number;
}

/** One kind of IDs, in the format of `/proc/PID/uid_map`. */
export const idMapText = (ranges: readonly IdRange[], kind: 'uid' | 'gid'): string =>
  ranges
    .filter((range) => range.kind === kind || range.kind === 'both')
    .map(({ containerId, hostId, count }) => `${containerId} ${hostId} ${count}\n`)
    .join('');

/** Undefined if the container does not have the ID. @param idmap Empty for a privileged container. */
export function hostIdOf(idmap: readonly IdRange[], kind: 'uid' | 'gid', id: number): number | undefined {
  if (idmap.length === 0) return id;
  const range = idmap.find((one) => [kind, 'both'].includes(one.kind) && id >= one.containerId && id < one.containerId + one.count);
  return range === undefined ? undefined : range.hostId + id - range.containerId;
}

/** The host's IDs of the container's root. */
export function rootOf(idmap: readonly IdRange[]): { readonly uid: number; readonly gid: number } {
  const hostId = (other: IdRange['kind']): number =>
    idmap.find(({ kind, containerId }) => kind !== other && containerId === 0)?.hostId ?? 0;
  return { uid: hostId('gid'), gid: hostId('uid') };
}

/** The container's own IDs. `raw.idmap` can put a user of the host at any ID, also above all others. */
export const largestRange = (idmap: readonly IdRange[], wanted: 'uid' | 'gid'): IdRange | undefined =>
  idmap.filter(({ kind }) => kind === wanted || kind === 'both').sort((a, b) => b.count - a.count)[0];
