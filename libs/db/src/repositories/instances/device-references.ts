/** The objects that the devices and the profile list of an instance name, by name and by ID. */
import type { View } from '../../store/store.js';
import type { DiskOwner } from '../admission/disk-volumes.js';
import { effectiveProject } from '../projects/projects.repository.js';
import { findStorageVolume, findVolumeById } from '../storage/storage-volume-rows.js';

const TABLES = { network: ['networks', 'networks'], acl: ['networks_acls', 'networks'], profile: ['profiles', 'profiles'] } as const;

export type ReferenceType = 'volume' | keyof typeof TABLES;

/** @param name Of a volume: POOL/VOLUME. */
export function idOfReference(view: View, { project, nodeId }: DiskOwner, type: ReferenceType, name: string): number | undefined {
  if (type === 'volume') {
    const [pool = '', volume = ''] = name.split('/');
    const home = effectiveProject(view, project, 'storage.volumes');
    return findStorageVolume(view, { pool, name: volume, project: home, type: 'custom', nodeId })?.id;
  }
  const [table, feature] = TABLES[type];
  return view.get<{ id: number }>(
    `SELECT o.id FROM ${table} o JOIN projects p ON p.id = o.project_id WHERE p.name = ? AND o.name = ?`,
    effectiveProject(view, project, feature),
    name,
  )?.id;
}

/** @returns Undefined if the object is gone, or the instances of the project cannot name it. */
export function nameOfReference(view: View, project: string, type: ReferenceType, id: number): string | undefined {
  if (type === 'volume') {
    const volume = findVolumeById(view, id);
    const isNamable = volume?.type === 'custom' && volume.project === effectiveProject(view, project, 'storage.volumes');
    return isNamable ? `${volume.pool}/${volume.name}` : undefined;
  }
  const [table, feature] = TABLES[type];
  return view.get<{ name: string }>(
    `SELECT o.name FROM ${table} o JOIN projects p ON p.id = o.project_id WHERE p.name = ? AND o.id = ?`,
    effectiveProject(view, project, feature),
    id,
  )?.name;
}
