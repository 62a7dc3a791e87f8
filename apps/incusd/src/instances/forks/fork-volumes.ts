/** Which custom volumes a fork gets a copy of. */
import { isDependentDisk } from '@incus/api/devices/devices.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import { conflict, invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { coded } from '@incus/base/standard-refusal.js';
import { DiskVolumes, namesVolume, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { withVolume } from '@incus/api/devices/disk-source.js';
import { isExclusive } from '@incus/db/repositories/admission/volume-claims.js';
import { withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isExclusivePool, isSharedPool } from '@incus/drivers/storage/registry.js';
import type { DependentCopy } from '../../storage/dependents/dependent-copies.js';

export interface ForkedVolume extends DependentCopy {
  /** Its pool is shared, so it gets a mark instead of a dependent disk. */
  readonly isIndependent: boolean;
}

export interface ForkedVolumes {
  /** In the same order for every fork. */
  readonly copies: readonly ForkedVolume[];
  /** The disks that name the copies. */
  readonly devices: DevicesMap;
}

const isOwn = (volume: StorageVolumeRecord, disk: ConfigMap): boolean =>
  volume.contentType !== 'iso' && (!isTrue(disk['readonly']) || isDependentDisk(disk) || isExclusive(volume));

/** @param replaced The devices that the request gives instead. @throws Fault */
export function forkedVolumes(view: View, parent: InstanceRecord, fork: string, replaced: DevicesMap): ForkedVolumes {
  const volumes = new DiskVolumes(view);
  const disks = volumeDisks(parent.expandedDevices)
    .filter(([device]) => !Object.hasOwn(replaced, device))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  const copies: ForkedVolume[] = [];
  const devices: DevicesMap = {};
  for (const [device, disk] of disks) {
    const from = volumes.of(parent, disk);
    if (from === undefined || Object.hasOwn(devices, device) || !isOwn(from, disk)) continue;
    const pool = getStoragePool(view, parent.nodeId, from.pool);
    if (isExclusivePool(pool) && isTrue(from.config['security.shared']) && from.nodeId !== parent.nodeId) throw heldElsewhere(device, from);
    const isIndependent = isSharedPool(pool);
    const to = { pool: from.pool, project: from.project, type: 'custom', name: `${fork}-${device}`, nodeId: parent.nodeId } as const;
    requireName(storageVolumeNameError, to.name);
    if (findStorageVolume(view, to) !== undefined)
      throw conflict(`Volume ${quote(to.name)} already exists. Choose a different name for the fork`, {
        ...because('already-exists', 'names'),
        ...coded('name-taken'),
      });
    copies.push({ from, to, isIndependent });
    for (const [name, further] of disks) if (namesVolume(further, from)) devices[name] = withoutDependentKey(withVolume(further, to));
    if (!isIndependent) devices[device] = { ...devices[device], dependent: 'true' };
  }
  return { copies, devices };
}

const heldElsewhere = (device: string, { name }: StorageVolumeRecord): Error =>
  invalid(
    `Cannot copy shared block volume ${quote(name)}, because a different cluster member holds it. Share the disk, or leave it out`,
    shareOrLeaveOut(device),
  );

export const shareOrLeaveOut = (device: string) =>
  because(
    'choice-required',
    `devices.${device}`,
    { label: 'Share the disk', flag: shellCommand('--share', device) },
    { label: 'Leave the disk out', flag: shellCommand('--without', device) },
  );
