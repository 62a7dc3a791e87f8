/** What the backup of an instance holds. */
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.types.js';
import { type DataPlaces, dataPlacesOf, type VolumePlace } from '../../../projects/stacks/data-places.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { stackOf } from '../../../projects/stacks/workloads.js';

export const holdsStack = ({ expandedConfig }: Pick<InstanceRecord, 'expandedConfig'>): boolean =>
  expandedConfig['backups.volumes'] === 'stack';

/** The instance, or with `backups.volumes=stack` all services of its stack. */
export const instancesOfSet = (view: View, instance: InstanceRecord): InstanceRecord[] =>
  holdsStack(instance) ? stackOf(view, instance) : [instance];

/** On all members. */
export const placesOfSet = (view: View, instance: InstanceRecord): DataPlaces =>
  dataPlacesOf(view, instancesOfSet(view, instance), holdsStack(instance) ? stackNameOf(view, instance) : undefined);

/** Whether a scheduled backup leaves the volume out at the user's wish. */
export const isUnscheduled = ({ isExcluded, volume }: VolumePlace): boolean => isExcluded || volume.config['backups.schedule'] === '@never';

/** Begins the `device` of a part that only a job or an inactive service uses. */
export const JOB_DEVICE = 'job:';
