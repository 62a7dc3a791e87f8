import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import type { InstanceVolume } from '../../storage/instance-volumes/instance-volumes.port.js';
import { rootDisk } from './device-selectors.js';
import type { RootVolume } from '../../core/changes/records.js';

/** The volume behind the root disk of an instance. @throws Fault `invalid` unless there is exactly one root disk */
export function rootVolumeOf(instance: Pick<InstanceRecord, 'project' | 'name' | 'type' | 'expandedDevices'>): InstanceVolume {
  const { pool = '', size, 'size.state': stateSize } = rootDisk(instance.expandedDevices)[1];
  const { project, name, type } = instance;
  return { pool, project, name, key: instanceKey(project, name), type, size, stateSize };
}

/** The volume that a journal record names. */
export const volumeAt = (volume: RootVolume): InstanceVolume => ({ ...volume, key: instanceKey(volume.project, volume.name) });
