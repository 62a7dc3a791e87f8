import type { View } from '../../store/store.js';
import { findInstanceById, type InstanceRecord } from '../instances/instances.repository.js';
import { instancesNaming, namesVolume, volumeDisks } from '../admission/disk-volumes.js';
import { sharedDriverOf } from './remote-volumes.js';
import type { VolumeKey } from './storage-volumes.repository.js';

/** A disk device of an instance, its own or from a profile. */
export interface Attachment {
  readonly instance: InstanceRecord;
  readonly device: string;
}

/** The devices whose source is a custom volume of this name. With `nodeId`, only those that reach the volume of that member. */
export function attachmentsOf(view: View, volume: Omit<VolumeKey, 'type'>): Attachment[] {
  const isLocal = volume.nodeId !== undefined && sharedDriverOf(view, volume.pool) === undefined;
  return instancesNaming(view, volume)
    .filter(({ nodeId }) => !isLocal || nodeId === volume.nodeId)
    .flatMap(({ id = 0 }) => findInstanceById(view, id) ?? [])
    .flatMap((instance) =>
      volumeDisks(instance.expandedDevices)
        .filter(([, disk]) => namesVolume(disk, volume))
        .map(([device]) => ({ instance, device })),
    );
}

/** As far as the database knows. */
export const isOfRunning = ({ instance }: Attachment): boolean => instance.expandedConfig['volatile.last_state.power'] === 'RUNNING';
