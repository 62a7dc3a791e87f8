import { dirname } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { isWithin } from '@incus/base/paths.js';
import { deviceNumber } from '../device-number.js';
import { type MountEntry, readMounts } from './mount.js';
import { SysTree } from '../resources/sys-tree.js';
import { stat } from '../lanes/files.js';

/**
 * Numbers of the disks that hold a file or directory of the host, such as `8:0`.
 * @throws Fault `invalid` where its file system says of no disk that it is on it
 */
export async function disksOf(path: string, tree = new SysTree()): Promise<string[]> {
  const found = await stat(path);
  const { major, minor } = deviceNumber(found.isBlockDevice() ? found.rdev : found.dev);
  // File systems that span disks have numbers of their own.
  const parts = major === 0 ? await partsOf(path, tree) : [`${major}:${minor}`];
  return [...new Set(await Promise.all(parts.map((part) => wholeDisk(part, tree))))];
}

async function partsOf(path: string, tree: SysTree): Promise<string[]> {
  const isAbove = ({ mountPoint }: MountEntry): boolean => isWithin(path, mountPoint);
  // The longest one counts, and of those the last one mounted.
  const [mount] = (await readMounts())
    .filter(isAbove)
    .toReversed()
    .toSorted((a, b) => b.mountPoint.length - a.mountPoint.length);
  const source = await stat(mount?.source ?? '').catch(() => undefined);
  if (mount?.type !== 'btrfs' || source?.isBlockDevice() !== true)
    throw invalid(
      `Transfers of a disk on ${mount?.type ?? 'this file system'} cannot be limited: use a pool on a disk, or one of another driver`,
    );
  const { major, minor } = deviceNumber(source.rdev);
  const own = `${major}:${minor}`;
  for (const id of await tree.list('/sys/fs/btrfs')) {
    const folder = `/sys/fs/btrfs/${id}/devices`;
    const numbers = await Promise.all((await tree.list(folder)).map((name) => tree.text(`${folder}/${name}/dev`)));
    if (numbers.includes(own)) return numbers.filter((number) => number !== undefined);
  }
  return [own];
}

/** Limits are those of whole disks. */
export async function wholeDisk(number: string, tree = new SysTree()): Promise<string> {
  const folder = `/sys/dev/block/${number}`;
  if (!(await tree.exists(`${folder}/partition`))) return number;
  return (await tree.text(`${dirname((await tree.real(folder)) ?? '')}/dev`)) ?? number;
}
