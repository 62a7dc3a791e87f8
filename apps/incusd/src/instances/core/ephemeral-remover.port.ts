import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { port } from '../../core/port.js';

/** Deletes an ephemeral instance that has stopped. It is a port because `lifecycle/` is below `update/`, which implements it. */
export interface EphemeralRemover {
  removeAfterStop(caller: Caller | undefined, instance: InstanceRecord): Promise<void>;
}
export const EphemeralRemover = port('EphemeralRemover');
