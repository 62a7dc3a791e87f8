/** The paths of the host that a backup holds. Each is stored like a volume, so a restore can also make one of it (decision 99). */
import { relative } from 'node:path';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { BackupVolume } from '@incus/api/storage/backup-repository.js';
import { isVolumeDisk, namesVolume } from '@incus/db/repositories/admission/disk-volumes.js';
import { SINGLE_FILE_NAME } from '@incus/drivers/restic/volume-stage.js';
import { isWithin, sourceOf } from '../../../projects/stacks/host-mounts.js';

/** Whether a disk mounts this part of a set, or something in it. */
export const mountsPart = (disk: ConfigMap, part: BackupVolume): boolean =>
  part.path ? isHostDataDisk(disk) && isWithin(sourceOf(disk), part.path) : isVolumeDisk(disk) && namesVolume(disk, part);

/** What such a disk mounts, from the top of the part. Empty: all of it. */
export function pathInPart({ source = '' }: ConfigMap, { path, file }: BackupVolume): string {
  if (!path) return source.split('/').slice(1).join('/');
  return file ? SINGLE_FILE_NAME : relative(path, source);
}

/** @param names See `left_out`. */
export const leftOutText = (names: readonly string[]): string => `The backup does not hold the data in ${names.join(', ')}`;
