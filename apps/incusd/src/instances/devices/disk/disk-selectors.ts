import { isRootDisk } from '@incus/api/devices/devices.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue, isTrueOrEmpty } from '@incus/api/values/go-text.js';
import { type DeviceEntry, devicesOfType } from '../../core/device-selectors.js';

/** The attached disks besides the root disk, sorted by path, so that a parent directory is mounted before its children. */
export const attachedDisks = (devices: DevicesMap): DeviceEntry[] =>
  devicesOfType(devices, 'disk')
    .filter(([, disk]) => !isRootDisk(disk))
    .sort(([, a], [, b]) => ((a['path'] ?? '') < (b['path'] ?? '') ? -1 : 1))
    .filter(([, disk]) => !isFalse(disk['attached']));

/** Whether an instance needs the source of this disk to start. `optional` is the older option. */
export const isDiskRequired = (device: DeviceEntry[1]): boolean => isTrueOrEmpty(device['required']) && !isTrue(device['optional']);

/** The custom volumes of an instance's attached disks. */
export const attachedVolumes = ({
  project,
  expandedDevices,
}: {
  readonly project: string;
  readonly expandedDevices: DevicesMap;
}): { readonly pool: string; readonly project: string; readonly name: string }[] =>
  attachedDisks(expandedDevices).flatMap(([, { pool = '', source = '' }]) =>
    pool === '' || source === '' ? [] : [{ pool, project, name: source.replace(/\/.*/s, '') }],
  );
