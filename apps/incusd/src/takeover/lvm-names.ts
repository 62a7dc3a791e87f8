import type { StorageVolumeRecord } from '@incus/db/repositories/storage-volumes.repository.js';

/**
 * Our LVM driver tells disks from file systems by the end of a logical volume's name, which is that of the volume or snapshot.
 * @returns The ending of `name` that would mislead it; undefined: there is none.
 * @param name `VOLUME` or `VOLUME/SNAPSHOT`.
 */
export function misleadingEnding(
  { type, contentType }: Pick<StorageVolumeRecord, 'type' | 'contentType'>,
  name: string,
): string | undefined {
  const isDisk = type === 'custom' && contentType === 'block';
  if (contentType === 'iso' || (isDisk && name.includes('/'))) return undefined;
  // A virtual machine has a file system beside its disk.
  const endings = isDisk ? ['.iso'] : ['.iso', '.block'];
  return endings.find((ending) => name.endsWith(ending));
}
