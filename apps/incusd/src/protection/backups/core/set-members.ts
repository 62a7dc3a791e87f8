import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { mountsOf, stackOf } from '../../../projects/sets/workloads.js';

export interface AttachedVolume {
  readonly device: string;
  readonly dependent: boolean;
  readonly volume: StorageVolumeRecord;
}

/** Each custom volume of an instance once. A dependent one comes with the disk that makes it so. */
export function attachedVolumes(view: View, instance: InstanceRecord): AttachedVolume[] {
  const found = new Map<number, AttachedVolume>();
  for (const { device, volume, isDependent: dependent } of mountsOf(view, instance))
    if (volume !== undefined && (dependent || !found.has(volume.id))) found.set(volume.id, { device, dependent, volume });
  return [...found.values()];
}

/** With `backups.volumes=stack`, also those of the other services on its member, each with the disk `SERVICE.DEVICE`. */
export function volumesOfSet(view: View, instance: InstanceRecord): AttachedVolume[] {
  const found = new Map(attachedVolumes(view, instance).map((one) => [one.volume.id, one]));
  const services = instance.expandedConfig['backups.volumes'] === 'stack' ? stackOf(view, instance) : [];
  for (const service of services.filter(({ nodeId }) => nodeId === instance.nodeId))
    for (const { device, volume } of attachedVolumes(view, service))
      if (!found.has(volume.id)) found.set(volume.id, { device: `${service.name}.${device}`, dependent: false, volume });
  return [...found.values()];
}

/** Whether a backup of the instance holds the volume. */
export const isInSet = ({ expandedConfig }: InstanceRecord, { dependent, volume }: AttachedVolume, isScheduled: boolean): boolean =>
  (dependent || ['attached', 'stack'].includes(expandedConfig['backups.volumes'] ?? '')) &&
  !(isScheduled && volume.config['backups.schedule'] === '@never');
