import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import type { Caller } from '../../access/caller.js';
import { port } from '../../port.js';

/** Removes an ephemeral instance that has stopped. Apart from the power service because removal needs nothing of it. */
export interface EphemeralRemover {
  removeAfterStop(caller: Caller | undefined, instance: InstanceRecord): Promise<void>;
}
export const EphemeralRemover = port('EphemeralRemover');
