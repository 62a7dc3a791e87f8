import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { port } from '../../core/port.js';

/** Moves instances to other members of the cluster. Call it on the member that has the instance. */
export interface InstanceMover {
  /**
   * Moves an instance of this member and its snapshots to a different member. It must be stopped, unless `isLive` asks for a live
   * migration, or `isRefresh` for a short stop. On success, the row names the target and nothing is left here. On failure, the instance is unchanged. On shared storage,
   * only the row changes.
   *
   * @throws Fault `invalid` when it runs, `unavailable` when the target cannot be reached
   */
  moveAway(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    how: { readonly isLive: boolean; readonly isRefresh?: boolean; readonly signal: AbortSignal },
  ): Promise<void>;
}
export const InstanceMover = port('InstanceMover');
