/** One range of a user namespace's ID map: `count` IDs from `containerId` on are `hostId` and up on the host. */
export interface IdRange {
  readonly kind: 'uid' | 'gid' | 'both';
  readonly containerId: number;
  readonly hostId: number;
  readonly count: number;
}
