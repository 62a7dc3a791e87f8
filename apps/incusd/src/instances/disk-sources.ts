import { lstatSync } from 'node:fs';
import { faultFrom, invalid } from '@incus/base/fault.js';
import type { DevicesMap } from '@incus/api/config-map.js';
import { isTrue, quote } from '@incus/api/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import { customVolumeUsers, getStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { extraDisks, isDiskRequired } from './instance-spec.js';

/** The instance that disks are for. */
type DiskOwner = Pick<InstanceRecord, 'project' | 'name' | 'type'>;

/**
 * Paths and volumes that disks are about to be added with must be there, unless the disk may go without: what starts
 * today should not have to fail tomorrow.
 *
 * @param before What it had: disks that stay as they are keep working without being looked at again.
 * @throws Fault `invalid` or `not-found`, naming the device.
 */
export function requireDiskSources(view: View, owner: DiskOwner, devices: DevicesMap, before: DevicesMap = {}): void {
  for (const [name, device] of extraDisks(devices)) {
    if (before[name]?.['source'] === device['source'] && before[name]?.['pool'] === device['pool']) continue;
    try {
      requireSource(view, owner, name, device);
    } catch (error) {
      throw faultFrom(`Failed add validation for device ${quote(name)}`, error);
    }
  }
}

/** A volume that is a disk. */
function requireAttachable(view: View, owner: DiskOwner, volume: StorageVolumeRecord, device: Readonly<Record<string, string>>): void {
  const what = volume.contentType === 'iso' ? 'ISO' : 'block';
  if (INSTANCE_TYPES[owner.type].sharesKernel) throw invalid(`Custom ${what} volumes cannot be used on containers`);
  if (device['path']) throw invalid(`Custom ${what} volumes cannot have a path defined`);
  if (device['source']?.includes('/') === true) throw invalid(`Custom ${what} volumes have no folders that could be attached`);
  // Two guests that write to one file system destroy it.
  if (volume.contentType === 'iso' || isTrue(volume.config['security.shared'])) return;
  const others = customVolumeUsers(view, volume).filter((user) => user.project !== owner.project || user.name !== owner.name);
  if (others.length > 0) throw invalid('Cannot add un-shared custom storage block volume to more than one instance');
}

function requireSource(view: View, owner: DiskOwner, name: string, device: Readonly<Record<string, string>>): void {
  const source = device['source'] ?? '';
  const pool = device['pool'] ?? '';
  if (pool !== '') {
    let volume: StorageVolumeRecord;
    try {
      // A source may name a folder inside the volume: VOLUME/PATH.
      const key = {
        pool,
        project: effectiveProject(view, owner.project, 'storage.volumes'),
        type: 'custom',
        name: source.split('/')[0] ?? '',
      } as const;
      volume = getStorageVolume(view, key);
    } catch (error) {
      throw faultFrom('Failed loading custom volume', error);
    }
    if (volume.contentType !== 'filesystem') requireAttachable(view, owner, volume, device);
    else if (!device['path']) throw invalid('Custom filesystem volumes require a path to be defined');
  }
  if (pool === '' && isDiskRequired(device) && source.startsWith('/') && lstatSync(source, { throwIfNoEntry: false }) === undefined)
    throw invalid(`Missing source path ${quote(source)} for disk ${quote(name)}`);
}
