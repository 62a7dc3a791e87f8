import { existsSync, lstatSync, type Stats } from 'node:fs';
import { stat } from 'node:fs/promises';
import { conflict, Fault, faultFrom, invalid, publicMessageOf } from '@incus/base/fault.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import { exclusiveVolumesOf, holdersOf } from '@incus/db/repositories/admission/volume-claims.js';
import type { View } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/if-present.js';
import { attachedDisks, isDiskRequired } from '../../core/instance-spec.js';
import { refuseWrappedFile } from '@incus/drivers/instance/qemu/devices/wrapped-disks.js';

/**
 * Paths of the host that new disks name must exist, unless the disk is optional.
 *
 * @param before Disks that stay as they are keep working without being looked at again.
 * @param checksFormat For a VM, which takes only raw files.
 * @throws Fault `invalid`, naming the device.
 */
export function requireHostPaths(devices: DevicesMap, before: DevicesMap, checksFormat = false): void {
  for (const [name, device] of attachedDisks(devices)) {
    const { source = '', pool = '' } = device;
    if (pool !== '' || !source.startsWith('/') || (before[name]?.['source'] === source && !isFalse(before[name]['attached']))) continue;
    // An optional source may be out of reach, which the start reports.
    if (checksFormat && existsSync(source)) refuseWrappedFile(name, source);
    if (isDiskRequired(device) && lstatSync(source, { throwIfNoEntry: false }) === undefined)
      throw faultFrom(
        `Failed add validation for device ${quote(name)}`,
        invalid(`Missing source path ${quote(source)} for disk ${quote(name)}`),
      );
  }
}

/**
 * Looks at the path of the host that a device names.
 * @returns Undefined only if it is missing: an optional disk on a failing file system must not be left out silently.
 * @throws Fault `invalid`, naming the device
 */
export const statSource = (device: string, path: string): Promise<Stats | undefined> =>
  ifPresent(stat(path)).catch((cause: unknown) => {
    const message = `Failed to start device ${quote(device)}: Cannot access its source: ${publicMessageOf(cause)}`;
    throw new Fault('invalid', message, { path }, { cause });
  });

/**
 * Earlier versions let two VMs get one unshared block volume. Both stay usable, but only one at a time.
 * @throws Fault `conflict`, naming the other instance
 */
export function refuseBusyVolumes(view: View, instance: JudgedInstance, isRunning: (other: JudgedInstance) => boolean): void {
  for (const [device, volume] of exclusiveVolumesOf(view, instance)) {
    const other = holdersOf(view, volume).find((holder) => holder.id !== instance.id && isRunning(holder));
    if (other === undefined) continue;
    throw conflict(
      `Failed start validation for device ${quote(device)}: Block volume ${quote(volume.name)} is in use by instance ${quote(other.name)}. Stop that instance, or set security.shared=true on the volume`,
    );
  }
}
