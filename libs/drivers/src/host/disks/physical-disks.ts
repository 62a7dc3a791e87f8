/** Names the disks whose failure would lose a path. The names only serve to compare. */
import { deviceNumber } from '../device-number.js';
import { ifPresent } from '../files/if-present.js';
import { realpath, stat } from '../lanes/files.js';
import { mountOf } from '../lanes/mount-table.js';
import { SysTree } from '../resources/sys-tree.js';
import { disksOf, wholeDisk } from './backing-disks.js';

/** Empty for a path that does not exist. */
export async function physicalDisksOf(given: string, tree = new SysTree()): Promise<string[]> {
  const path = await ifPresent(realpath(given));
  if (path === undefined) return [];
  const found = await stat(path);
  const mount = mountOf(path);
  if (found.isBlockDevice() || deviceNumber(found.dev).major !== 0 || mount?.type === 'btrfs')
    return disksBelow(await disksOf(path, tree), tree);
  return [mount?.type === 'zfs' ? `zfs ${mount.source.split('/')[0]}` : `${mount?.type} ${mount?.device}`];
}

/** Those below the active volumes of an LVM group. */
export async function disksOfGroup(group: string, tree = new SysTree()): Promise<string[]> {
  const numbers: string[] = [];
  for (const device of await tree.list('/sys/block')) {
    // Device mapper doubles the hyphens within the name of a group.
    const name = await tree.text(`/sys/block/${device}/dm/name`);
    if (name?.match(/^(?:[^-]|--)+/)?.[0] === group.replaceAll('-', '--'))
      numbers.push((await tree.text(`/sys/block/${device}/dev`)) ?? '');
  }
  return disksBelow(numbers, tree);
}

/** Follows LVM, RAID and encryption down to whole disks. */
async function disksBelow(numbers: readonly string[], tree: SysTree): Promise<string[]> {
  const disks: string[] = [];
  for (const number of numbers) {
    const disk = await wholeDisk(number, tree);
    const folder = `/sys/dev/block/${disk}/slaves`;
    const lower = await Promise.all((await tree.list(folder)).map(async (name) => (await tree.text(`${folder}/${name}/dev`)) ?? ''));
    disks.push(...(lower.length === 0 ? [disk] : await disksBelow(lower, tree)));
  }
  return disks;
}
