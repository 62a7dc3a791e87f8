/**
 * Custom volumes that belong to an instance. Only `dependent=true` on the instance's disk says so: the volume's key of that name is derived
 * and never stored, so the two cannot disagree. See docs/decisions/0049-dependent-volumes.md.
 */
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { View } from '../../store/store.js';
import type { JudgedInstance } from '../admission/judged.js';
import { judgedInstances } from '../projects/project-contents.repository.js';
import { effectiveProject } from '../projects/projects.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from './storage-volume-rows.js';

export interface Dependent {
  readonly device: string;
  readonly volume: StorageVolumeRecord;
}

export type DependentOwner = Pick<JudgedInstance, 'project' | 'nodeId' | 'devices'>;

/** The dependent volumes that exist on the instance's member. */
export const dependentsOf = (view: View, { project, nodeId, devices }: DependentOwner): Dependent[] =>
  dependentDisks(devices).flatMap(([device, { pool = '', source = '' }]) => {
    const key = { pool, project: effectiveProject(view, project, 'storage.volumes'), name: source.split('/')[0] ?? '', nodeId };
    const volume = findStorageVolume(view, { ...key, type: 'custom' });
    return volume === undefined ? [] : [{ device, volume }];
  });

const WITH_DISK = `i.id IN (SELECT d.instance_id FROM instances_devices d
  JOIN instances_devices_config c ON c.instance_device_id = d.id AND c.key = 'dependent'
  JOIN instances_devices_config s ON s.instance_device_id = d.id AND s.key = 'source' AND substr(s.value || '/', 1, length(?)) = ?)`;

/** The instance that a volume belongs to. */
export function ownerOfDependent(view: View, { id, type, name }: StorageVolumeRecord): JudgedInstance | undefined {
  if (type !== 'custom') return undefined;
  const candidates = judgedInstances(view, WITH_DISK, [`${name}/`, `${name}/`]);
  return candidates.find((instance) => dependentsOf(view, instance).some(({ volume }) => volume.id === id));
}

/** The configuration as it is stored. */
export const withoutDependentKey = ({ dependent: _derived, ...config }: ConfigMap): ConfigMap => config;
