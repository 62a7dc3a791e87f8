import { invalid, publicMessageOf } from '@incus/base/fault.js';
import { diskOptionsError } from '@incus/api/devices/mount-options.js';
import { quote } from '@incus/api/values/go-text.js';
import { DiskVolumes, isVolumeDisk } from '@incus/db/repositories/admission/disk-volumes.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import { unreached } from '@incus/db/repositories/admission/volume-claims.js';
import type { View } from '@incus/db/store/store.js';
import type { OutdatedDevice } from '../device-type.js';
import type { HostPaths } from '../host-paths.js';
import { attachedDisks, isDiskRequired } from './disk-selectors.js';

/** The disks whose volume or host path is gone, or that have an option without effect. The start looks at host paths later, when it renders the disks. */
export function outdatedDisks(view: View, instance: JudgedInstance, paths?: HostPaths): OutdatedDevice[] {
  return [...missingSources(view, instance, paths), ...(paths === undefined ? [] : ignoredOptions(instance, paths))];
}

/** Older releases accepted any word in `raw.mount.options`. Such a disk still starts, without that option. */
function ignoredOptions({ expandedDevices }: JudgedInstance, paths: HostPaths): OutdatedDevice[] {
  return Object.entries(expandedDevices).flatMap(([name, device]) => {
    const error = device['type'] === 'disk' ? diskOptionsError(device, (path) => !paths.isDirectory(path)) : undefined;
    return error === undefined ? [] : [{ name, reason: invalid(error), blocksStart: false }];
  });
}

function missingSources(view: View, instance: JudgedInstance, paths?: HostPaths): OutdatedDevice[] {
  const volumes = new DiskVolumes(view);
  return attachedDisks(instance.expandedDevices).flatMap(([name, disk]): OutdatedDevice[] => {
    if (isVolumeDisk(disk))
      return volumes.of(instance, disk) ? [] : [{ name, reason: unreached(volumes, instance, disk), blocksStart: isDiskRequired(disk) }];
    const { source = '' } = disk;
    if (paths === undefined || !source.startsWith('/') || !isDiskRequired(disk)) return [];
    const problem = problemOf(source, paths);
    return problem === undefined ? [] : [{ name, reason: invalid(problem), blocksStart: false }];
  });
}

function problemOf(source: string, paths: HostPaths): string | undefined {
  try {
    return paths.isPresent(source) ? undefined : `Missing source path ${quote(source)}. Create it, or remove the disk`;
  } catch (error) {
    return `Cannot access source path ${quote(source)}: ${publicMessageOf(error)}`;
  }
}
