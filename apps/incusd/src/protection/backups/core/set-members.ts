/** What the backup of an instance holds. */
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.types.js';
import { type Mount, mountsOf, stackOf } from '../../../projects/stacks/workloads.js';

export interface AttachedVolume {
  readonly dependent: boolean;
  readonly volume: StorageVolumeRecord;
}

export const holdsStack = ({ expandedConfig }: Pick<InstanceRecord, 'expandedConfig'>): boolean =>
  expandedConfig['backups.volumes'] === 'stack';

/** The instance, or with `backups.volumes=stack` all services of its stack. */
export const instancesOfSet = (view: View, instance: InstanceRecord): InstanceRecord[] =>
  holdsStack(instance) ? stackOf(view, instance) : [instance];

/** Those of the set's instances on the same member. */
export const mountsOfSet = (view: View, instance: InstanceRecord): Mount[] =>
  instancesOfSet(view, instance).flatMap((one) => (one.nodeId === instance.nodeId ? mountsOf(view, one) : []));

/** Each custom volume once. */
export function volumesIn(mounts: readonly Mount[]): AttachedVolume[] {
  const found = new Map<number, AttachedVolume>();
  for (const { volume, isDependent: dependent } of mounts)
    if (volume !== undefined && (dependent || !found.has(volume.id))) found.set(volume.id, { dependent, volume });
  return [...found.values()];
}

/** Whether a backup of the instance holds the volume. */
export const isInSet = ({ expandedConfig }: InstanceRecord, { dependent, volume }: AttachedVolume, isScheduled: boolean): boolean =>
  (dependent || ['attached', 'stack'].includes(expandedConfig['backups.volumes'] ?? '')) &&
  !(isScheduled && volume.config['backups.schedule'] === '@never');
