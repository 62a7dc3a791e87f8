import { posix } from 'node:path';
import { conflict } from '@incus/base/fault.js';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { volumeNameOf } from '@incus/api/devices/disk-source.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

const asDirectory = (path: string): string => posix.join('/', path, '/');

/**
 * A stopped container has only its root disk. Below a mount point it would show no files, and its next start would cover new ones.
 * @throws Fault `conflict`
 */
export function refuseCoveredPath({ name, expandedDevices }: InstanceRecord, path: string): void {
  for (const [device, disk] of Object.entries(expandedDevices)) {
    if (disk['type'] !== 'disk' || !disk['path'] || isRootDisk(disk) || !asDirectory(path).startsWith(asDirectory(disk['path']))) continue;
    const cause = `${quote(path)} is on disk ${quote(device)}, which is not mounted while instance ${quote(name)} is stopped`;
    const inVolume = disk['pool'] ? `, or use "incus storage volume file" on volume ${quote(volumeNameOf(disk))}` : '';
    throw conflict(`${cause}. Start the instance${inVolume}`);
  }
}
