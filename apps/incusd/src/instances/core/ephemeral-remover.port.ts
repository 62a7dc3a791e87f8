import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { port } from '../../core/port.js';
import type { EndCause } from './end-cause.js';

/** Deletes an ephemeral instance that has stopped. It is a port because `lifecycle/` is below `update/`, which implements it. */
export interface EphemeralRemover {
  removeAfterStop(instance: InstanceRecord, cause: EndCause): Promise<void>;
}
export const EphemeralRemover = port('EphemeralRemover');
