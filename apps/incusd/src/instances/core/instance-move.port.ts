import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/nodes.repository.js';
import type { Caller } from '../../access/caller.js';
import { port } from '../../port.js';

/** Takes instances to other members of the cluster. Called on the member that has the instance. */
export interface InstanceMover {
  /**
   * Moves a stopped instance of this member, with its snapshots, to another one; or one that runs and goes on there, with
   * `isLive`. When it resolves the row says that it is there, and nothing of it is left here; when it rejects the instance is here as it was. On a pool that both
   * members reach only the row changes hands.
   *
   * @throws Fault `invalid` when it runs, `unavailable` when the other member cannot be reached
   */
  moveAway(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    how: { readonly isLive: boolean; readonly signal: AbortSignal },
  ): Promise<void>;
}
export const InstanceMover = port('InstanceMover');
