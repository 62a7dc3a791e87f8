import { type BlockDevice, mountsOf, partsOf, volumeGroupsOf } from '@incus/drivers/host/disks/disk-list.js';
import { isWithin } from '@incus/base/paths.js';

const MOUNTS_MAX = 3;
const SWAP = '[SWAP]';

/** What the kernel and udev know to be on a disk. @param ownFolder The daemon's own mounts are not named. */
export function contentsOf(disk: BlockDevice, ownFolder: string): string[] {
  const parts = partsOf(disk);
  const partitions = (disk.children ?? []).filter(({ type }) => type === 'part').length;
  // What is within a logical volume may be a guest's.
  const formats = parts.flatMap(({ type, fstype }) => (type === 'lvm' ? [] : (fstype ?? [])));
  const holders = parts.slice(1).filter(({ type }) => type !== 'part' && type !== 'lvm');
  const mounts = mountsOf(disk).filter((point) => point !== SWAP);
  const named = mounts.filter((point) => !point.startsWith(`${ownFolder}/`)).sort((a, b) => a.length - b.length);
  return [
    ...new Set([
      ...(disk.ro ? ['read-only'] : []),
      ...(partitions === 0 ? [] : [partitions === 1 ? '1 partition' : `${partitions} partitions`]),
      ...formats,
      ...(mountsOf(disk).includes(SWAP) ? ['swap'] : []),
      ...volumeGroupsOf(disk).map((group) => `volume group ${group}`),
      ...holders.map(({ type, name }) => `${type} ${name}`),
      ...(mounts.length === 0 ? [] : [named.length === 0 ? 'mounted' : `mounted at ${named.slice(0, MOUNTS_MAX).join(', ')}`]),
    ]),
  ];
}

/**
 * Whether the `source` of a pool is on a disk: as a path, the UUID of a file system, a ZFS pool or a volume group.
 * @param mountPoints All of the host.
 */
export function holdsSource(disk: BlockDevice, source: string, mountPoints: readonly string[]): boolean {
  if (source.startsWith('/')) {
    const above = mountPoints.filter((point) => isWithin(source, point));
    return mountsOf(disk).includes(above.sort((a, b) => b.length - a.length)[0] ?? '');
  }
  const names = partsOf(disk).flatMap(({ uuid, label, fstype }) => [uuid, fstype === 'zfs_member' ? label : null]);
  return source !== '' && [...names, ...volumeGroupsOf(disk)].includes(source.split('/')[0] ?? '');
}
