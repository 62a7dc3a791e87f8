import type { View } from '../../store/store.js';
import { type InstanceRecord, listInstances } from '../instances/instances.repository.js';
import { effectiveProject } from '../projects/projects.repository.js';
import type { VolumeKey } from './storage-volumes.repository.js';

/** A disk device of an instance, its own or from a profile. */
export interface Attachment {
  readonly instance: InstanceRecord;
  readonly device: string;
}

/** The devices whose source is a custom volume of this name, on all members. */
export const attachmentsOf = (view: View, volume: Pick<VolumeKey, 'pool' | 'project' | 'name'>): Attachment[] =>
  listInstances(view, undefined).flatMap((instance) =>
    Object.entries(instance.expandedDevices)
      .filter(([, { type, pool, source = '' }]) => type === 'disk' && pool === volume.pool && source.split('/')[0] === volume.name)
      .filter(() => effectiveProject(view, instance.project, 'storage.volumes') === volume.project)
      .map(([device]) => ({ instance, device })),
  );

/** As far as the database knows. */
export const isOfRunning = ({ instance }: Attachment): boolean => instance.expandedConfig['volatile.last_state.power'] === 'RUNNING';
