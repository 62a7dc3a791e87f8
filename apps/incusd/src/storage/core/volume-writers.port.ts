import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Caller } from '../../core/access/caller.js';
import type { Disk } from '../../core/stalls.js';

/** The running or starting instances that can write to something. Those of other members cannot be frozen from here. */
export interface Writers {
  readonly here: InstanceRecord[];
  readonly areElsewhere: boolean;
}

export interface Hold {
  readonly caller: Caller | undefined;
  readonly writers: readonly InstanceRecord[];
  /** The IDs of those whose locks the caller has. */
  readonly locked?: readonly number[];
  /** The wait for each other lock has a limit, because its holder may be waiting for a volume that the caller has. */
  readonly timeoutMs?: number;
  /** Ends the wait for the locks. */
  readonly signal?: AbortSignal;
  /** If one stalls, the writers run again at once, and the work fails at its end. */
  readonly targets?: readonly Disk[];
}

/** Implemented by the instances feature. */
export interface VolumeWriters {
  writersOf(volume: StorageVolumeRecord): Writers;
  /** The instances that can write to it when they run. */
  usersOf(volume: StorageVolumeRecord): InstanceRecord[];
  runsOrStarts(instance: InstanceRecord): boolean;
  /** Whether a start could add a writer. */
  isAttached(volume: StorageVolumeRecord): boolean;
  isStarting(id: number): boolean;
  frozen<T>(hold: Hold, work: () => Promise<T>): Promise<T>;
}
