import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findReplica } from '@incus/db/repositories/replication/replicas.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Whether a frozen guest may go on: its instance has not left the member, not even for a time. */
export function hasStayed(view: View, id: number, nodeId: number): boolean {
  const state = findReplica(view, id, nodeId)?.state;
  return findInstanceById(view, id)?.nodeId === nodeId && state !== 'diverged' && state !== 'promoting';
}
