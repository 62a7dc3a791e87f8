import { basename, dirname, join } from 'node:path';
import { commandLine } from '../trees/foreign-objects.js';
import type { ForeignObject } from '../trees/trees.js';
import { FOLDERS, FORMER } from '../layout/volume-layout.js';
import { DISK_FILE } from '../../disk/disk-file.js';
import { lstat } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';
import { isSubvolume, nestedSubvolumes } from './subvolumes.js';

export const foreignSubvolume = (path: string): ForeignObject => ({
  name: `btrfs subvolume "${path}"`,
  removal: commandLine('btrfs', 'subvolume', 'delete', path),
});

/**
 * The subvolumes of others in a volume, inner ones first: those where no guest can write, and snapshots of the volume itself, as
 * snapper makes them. All others were made by a guest, such as Docker's layers, and are content.
 */
export async function foreignSubvolumes(tree: string): Promise<ForeignObject[]> {
  const directory = basename(dirname(tree));
  const kind = directory === FORMER ? basename(tree).split('.')[0] : directory;
  // Snapshots and images are read-only, and no other program knows the name of a staged tree.
  if (![FOLDERS.container, FOLDERS['virtual-machine'], FOLDERS.custom, FOLDERS.bucket].includes(kind ?? '') || !(await isSubvolume(tree)))
    return [];
  const isShared = kind === FOLDERS.custom && (await ifPresent(lstat(join(tree, DISK_FILE))))?.isFile() !== true;
  const isOfGuest = (path: string): boolean => isShared || (kind === FOLDERS.container && path.split('/')[0] === 'rootfs');
  return (await nestedSubvolumes(tree))
    .filter(({ path, isSnapshotOfOuter }) => isSnapshotOfOuter === true || !isOfGuest(path))
    .reverse()
    .map(({ path }) => foreignSubvolume(join(tree, path)));
}
