/** Which groups of a member healing starts from their replicas. */
import { idsWithCopies } from '@incus/db/repositories/replication/replicas.repository.js';
import type { SlicedRead } from '../../core/sliced-read.js';
import { commonHolders } from './copy-holders.js';
import { type FailoverGroup, groupsAmong, stayingIn } from './failover-groups.js';
import { leadersOf, requiredByHealing } from './required-instances.js';

export const isHealable = (group: FailoverGroup): boolean =>
  stayingIn(group) === undefined && leadersOf(group).some((leader) => commonHolders(requiredByHealing(group, leader)).length > 0);

/** It reads only instances that have a replica, and only until it has found one. */
export function hasHealable(read: SlicedRead, nodeId: number): Promise<boolean> {
  const seen = new Set<number>();
  const ids = read.now((view) => idsWithCopies(view, nodeId));
  return read.some(ids, (view, slice) => groupsAmong(view, nodeId, slice, seen).some(isHealable));
}
