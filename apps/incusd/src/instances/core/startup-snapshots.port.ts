import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { port } from '../../core/port.js';

/** Takes the snapshots that are scheduled for the start of an instance. */
export interface StartupSnapshots {
  /** Takes a snapshot if `snapshots.schedule` has `@startup`. Must be called while holding the instance's lock, before it runs. */
  beforeStart(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void>;
}
export const StartupSnapshots = port('StartupSnapshots');
