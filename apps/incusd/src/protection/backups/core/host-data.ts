/** The paths of the host that a backup holds. Each is stored like a volume, so a restore can also make one of it (decision 99). */
import { join, relative, resolve } from 'node:path';
import type { View } from '@incus/db/store/store.types.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { BackupVolume } from '@incus/api/storage/backup-repository.js';
import { isVolumeDisk, namesVolume } from '@incus/db/repositories/admission/disk-volumes.js';
import { SINGLE_FILE_NAME } from '@incus/drivers/restic/volume-stage.js';
import { listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { realpath } from '@incus/drivers/host/lanes/files.js';
import { type Mount, mountsOf } from '../../../projects/sets/workloads.js';

export const isAtOrBelow = (path: string, directory: string): boolean => `${resolve(path)}/`.startsWith(`${directory}/`);

export const sourceOf = ({ disk }: Mount): string => disk['source'] ?? '';

/** The daemon reads and writes as root, which is more than a restricted project may do in its paths. */
export const mayReachHost = (view: View, project: string): boolean => !isRestrictedProject(getProject(view, project).config);

/** Without those that lie in a different one, and those that contain an excluded one. */
export function includedPaths(view: View, mounts: readonly Mount[]): string[] {
  const chosen = mounts.filter(
    ({ disk, instance }) =>
      isHostDataDisk(disk) && isTrue(disk['source.backup']) && instance.type === 'container' && mayReachHost(view, instance.project),
  );
  const excluded = mounts
    .filter(({ disk }) => isHostDataDisk(disk) && isFalse(disk['source.backup']))
    .map((mount) => resolve(sourceOf(mount)));
  const paths = [...new Set(chosen.map((mount) => resolve(sourceOf(mount))))].filter(
    (path) => path !== '/' && !excluded.some((other) => other !== path && isAtOrBelow(other, path)),
  );
  return paths.filter((path) => !paths.some((other) => other !== path && isAtOrBelow(path, other)));
}

/** The writable mounts outside pools that are in none of `paths`, and that the user has not excluded. */
export function uncoveredPaths(mounts: readonly Mount[], paths: readonly string[]): string[] {
  const wanted = mounts.filter(({ volume, isWritable, disk }) => volume === undefined && isWritable && !isFalse(disk['source.backup']));
  return [...new Set(wanted.map(sourceOf))].filter((source) => !paths.some((path) => isAtOrBelow(source, path)));
}

/** Of all instances of a member: those outside a set can use its paths too. */
export const hostMountsOn = (view: View, nodeId: number): Mount[] =>
  listInstancesOfMember(view, nodeId)
    .filter(({ expandedDevices }) => Object.values(expandedDevices).some(isHostDataDisk))
    .flatMap((instance) => mountsOf(view, instance))
    .filter(({ disk }) => isHostDataDisk(disk));

/** Whether there is a symbolic link on the way from a directory to a path in it. */
export async function hasLinkBetween(directory: string, path: string): Promise<boolean> {
  const real = await ifPresent(realpath(path));
  return real !== undefined && real !== join(await realpath(directory), relative(directory, path));
}

/** Whether a guest, which can write to a directory above the path, may have led it elsewhere. */
export async function isRedirected(path: string, mounts: readonly Mount[]): Promise<boolean> {
  for (const directory of mounts.filter(({ isWritable }) => isWritable).map((mount) => resolve(sourceOf(mount))))
    if (isAtOrBelow(path, directory) && (await hasLinkBetween(directory, path))) return true;
  return false;
}

/** Whether a disk mounts this part of a set, or something in it. */
export const mountsPart = (disk: ConfigMap, part: BackupVolume): boolean =>
  part.path ? isHostDataDisk(disk) && isAtOrBelow(disk['source'] ?? '', part.path) : isVolumeDisk(disk) && namesVolume(disk, part);

/** What such a disk mounts, from the top of the part. Empty: all of it. */
export function pathInPart({ source = '' }: ConfigMap, { path, file }: BackupVolume): string {
  if (!path) return source.split('/').slice(1).join('/');
  return file ? SINGLE_FILE_NAME : relative(path, source);
}

/** @param names See `left_out`. */
export function leftOutText(names: readonly string[]): string {
  const paths = names.filter((name) => name.startsWith('/'));
  const others = names.filter((name) => !paths.includes(name));
  return [
    others.length > 0 && `The backup does not hold these attached volumes: ${others.join(', ')}`,
    paths.length > 0 && `The backup does not hold these host paths: ${paths.join(', ')}. Set source.backup on their disks to true or false`,
  ]
    .filter(Boolean)
    .join('. ');
}
