/**
 * A disk of a snapshot or an export whose volume was deleted gets the source "NAME (deleted)". It then reaches no volume, so every check
 * treats it as a disk with a missing volume. See docs/decisions/0058-old-configuration.md.
 */
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { type DiskOwner, type DiskVolumes, volumeDisks, volumeNameOf, withVolume } from './disk-volumes.js';

const MARK = ' (deleted)';

const withName = (disk: ConfigMap, name: string): ConfigMap => withVolume(disk, { pool: disk['pool'] ?? '', name });

/** The result is not dependent, so a restore does not roll back the volume that the instance has in its place. */
export const markedAsDeleted = ({ dependent: _dependent, ...disk }: ConfigMap): ConfigMap => withName(disk, volumeNameOf(disk) + MARK);

/** The disk as it was before {@link markedAsDeleted}. Undefined if it has no mark. */
export const unmarked = (disk: ConfigMap): ConfigMap | undefined =>
  volumeNameOf(disk).endsWith(MARK) ? withName(disk, volumeNameOf(disk).slice(0, -MARK.length)) : undefined;

/** For a restore: removes the mark where no volume has the name. The user is then told to create or import that volume. */
export function unmarkFreeNames(volumes: DiskVolumes, owner: DiskOwner, devices: DevicesMap): DevicesMap {
  const free = volumeDisks(devices).flatMap(([name, disk]): [string, ConfigMap][] => {
    const plain = unmarked(disk);
    return plain === undefined || volumes.of(owner, disk) || volumes.meantBy(owner, plain) ? [] : [[name, plain]];
  });
  return { ...devices, ...Object.fromEntries(free) };
}
