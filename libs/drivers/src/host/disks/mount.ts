import type { Call } from '../lanes/calls.js';
import { isLaneFault } from '../lanes/lane.js';
import { lanes } from '../lanes/lanes.js';
import { type MountEntry, parseMountinfo, readMountTable } from '../lanes/mount-table.js';
import { runOk } from '../programs/process.js';

export { type MountEntry, parseMountinfo };

const MNT_DETACH = 2;
const UMOUNT_NOFOLLOW = 8;

const mounting = (source: string, path: string, type: string, flags: number): Call => ({
  kind: 'mount',
  path,
  data: `${source}\0${type}`,
  numbers: [flags],
});
const unmounting = (path: string, flags = 0): Call => ({ kind: 'umount', path, numbers: [UMOUNT_NOFOLLOW | flags] });

/** Saves the start of a program. @returns False if the program has to try, which also says what is wrong */
async function inLaneOf(path: string, ...calls: readonly Call[]): Promise<boolean> {
  try {
    return (await (await lanes.of(path))?.run(calls)) !== undefined;
  } catch (error) {
    if (isLaneFault(error)) throw error;
    return false;
  }
}

/** The kernel answers from memory, so the five trips of an asynchronous read would cost more than the read. */
export async function readMounts(): Promise<MountEntry[]> {
  return readMountTable();
}

/** Mount points at or below `path`, in the order in which they come off. */
export async function mountPointsBelow(path: string): Promise<string[]> {
  const below = (await readMounts()).filter(({ mountPoint }) => mountPoint === path || mountPoint.startsWith(`${path}/`));
  return inUnmountOrder(below).map(({ mountPoint }) => mountPoint);
}

/**
 * A mount comes off after those on it. Of two mounts on the same parent, the one with the shorter path may cover the other.
 * The order of the table does not tell: newer kernels can list a mount before its parent.
 */
export function inUnmountOrder<Mount extends Pick<MountEntry, 'id' | 'parentId' | 'mountPoint'>>(mounts: readonly Mount[]): Mount[] {
  const ids = new Set(mounts.map(({ id }) => id));
  const children = new Map<number | 'top', Mount[]>();
  for (const mount of mounts.toReversed().sort((a, b) => a.mountPoint.length - b.mountPoint.length)) {
    const parent = ids.has(mount.parentId) && mount.parentId !== mount.id ? mount.parentId : 'top';
    const siblings = children.get(parent) ?? [];
    siblings.push(mount);
    children.set(parent, siblings);
  }
  const on = (parent: number | 'top'): Mount[] => (children.get(parent) ?? []).flatMap((mount) => [...on(mount.id), mount]);
  return on('top');
}

/** Takes off everything at or below `path`; what is in use goes when its last user does. */
export async function unmountBelow(path: string): Promise<void> {
  for (const point of await mountPointsBelow(path)) await runOk(['umount', '--lazy', '--no-canonicalize', '--', point]);
}

/** Mounts a file system without starting a program for it; that one is left to say what is wrong. */
export async function mountFileSystem(source: string, path: string, type: string): Promise<void> {
  if (await inLaneOf(path, mounting(source, path, type, 0))) return;
  // Without the helper program: mount.zfs skips a zoned dataset, and exits with 0.
  await runOk(['mount', '--internal-only', '--no-canonicalize', '-t', type, '--', source, path]);
}

/** Takes off what is mounted at a path: at once where nobody is in the way, so that it is free when this resolves. */
export async function unmountFileSystem(path: string): Promise<void> {
  try {
    if ((await inLaneOf(path, unmounting(path))) || (await inLaneOf(path, unmounting(path, MNT_DETACH)))) return;
  } catch (error) {
    // The program can also take off a file system whose lane is closed.
    if (!isLaneFault(error)) throw error;
  }
  await runOk(['umount', '--lazy', '--no-canonicalize', '--', path]);
}

export async function bindMount(source: string, target: string, options: readonly string[] = []): Promise<void> {
  await runOk(['mount', '--bind', ...(options.length === 0 ? [] : ['-o', options.join(',')]), '--', source, target]);
}
