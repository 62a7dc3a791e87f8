import { basename } from 'node:path';
import { isWithin } from '@incus/base/paths.js';
import { ifInstalled } from '../files/if-present.js';
import { mountOf, mountTable } from '../lanes/mount-table.js';
import { runOk } from '../programs/process.js';
import { SysTree } from '../resources/sys-tree.js';

/**
 * The block devices that must answer for a directory to work. A RAID or multipath device stands for its members, of which one may fail.
 * @param withVolumes Also those of the file systems below it
 */
export async function disksToProbe(directory: string, withVolumes: boolean, tree = new SysTree()): Promise<string[]> {
  const below = withVolumes ? mountTable().filter(({ mountPoint }) => isWithin(mountPoint, directory)) : [];
  const mounts = below.length > 0 ? below : [mountOf(directory) ?? []].flat();
  const disks: string[] = [];
  for (const zpool of new Set(mounts.flatMap(({ type, source }) => (type === 'zfs' ? source.split('/', 1) : []))))
    disks.push(...onlineDisks((await ifInstalled(runOk(['zpool', 'list', '-vHPL', '--', zpool]))) ?? ''));
  for (const { source, mountPoint } of mounts) {
    const device = source.startsWith('/dev/') ? await tree.real(source) : undefined;
    if (device === undefined) continue;
    // A probe could keep the device of a volume from being released.
    const isVolume = !isWithin(directory, mountPoint);
    disks.push(...(await belowLvm(basename(device), tree)).filter((disk) => !isVolume || disk !== device));
  }
  return [...new Set(disks)];
}

/** @param listing Of `zpool list -vHPL` */
export const onlineDisks = (listing: string): string[] =>
  [...listing.matchAll(/^\s+(\/dev\/\S+)\s.*\bONLINE\b/gm)].map(([, disk = '']) => disk);

async function belowLvm(name: string, tree: SysTree): Promise<string[]> {
  const directory = `/sys/class/block/${name}`;
  if ((await tree.text(`${directory}/dm/uuid`))?.startsWith('LVM-') !== true) return [`/dev/${name}`];
  return (await Promise.all((await tree.list(`${directory}/slaves`)).map((one) => belowLvm(one, tree)))).flat();
}
