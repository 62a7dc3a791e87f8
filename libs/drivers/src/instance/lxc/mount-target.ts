import { invalid } from '@incus/base/fault.js';
import { ifPresent, isMissing } from '../../host/files/if-present.js';
import { byDepth, type MountSpec } from '../spec/mount.js';
import { lstat, readlink } from '../../host/lanes/files.js';

/** As many as the kernel follows. */
const LINKS_MAX = 40;

/**
 * The kernel's links to a process and its files, also in the `/proc` for nested containers. LXC creates a mount point before it changes
 * the root, so `/proc/self/root` is then that of the host.
 */
const PROCESS_LINKS = /^(?:(?:\/dev\/\.lxc)?\/proc\/(?:\d+|self|thread-self|net|mounts)|\/dev\/fd)(?:\/|$)/;

interface Cover {
  readonly target: string;
  /** Where the host sees its content. Undefined: it is empty. */
  readonly source?: string;
}

export type Target = Pick<MountSpec, 'device' | 'target'>;

/**
 * Where a mount's target leads to inside the instance, without links. LXC refuses targets with a link in them when an instance
 * starts; a running one has to agree with it. Links never lead out of `root`.
 * @param root Its root file system as the host sees it.
 * @param covers Earlier mounts, with resolved targets. Below these, their content counts instead of that of `root`.
 * @throws Fault `invalid` when it leads to the root itself, to the files of a process, or nowhere.
 */
export async function mountTarget(root: string, { device, target }: Target, covers: readonly Cover[] = []): Promise<string> {
  const ahead = target.split('/').reverse();
  let path = '';
  let links = 0;
  for (let name = ahead.pop(); name !== undefined; name = ahead.pop()) {
    if (name === '' || name === '.') continue;
    if (name === '..') {
      path = path.slice(0, Math.max(0, path.lastIndexOf('/')));
      continue;
    }
    const cover = covers.findLast((other) => path === other.target || path.startsWith(`${other.target}/`)) ?? { target: '', source: root };
    const link =
      cover.source === undefined ? undefined : await readlink(`${cover.source}${path.slice(cover.target.length)}/${name}`).catch(asNoLink);
    if (link === undefined) {
      path += `/${name}`;
      continue;
    }
    links += 1;
    if (links > LINKS_MAX) throw invalid(`Path "${target}" of device "${device}" has too many levels of symbolic links`);
    if (link.startsWith('/')) path = '';
    ahead.push(...link.split('/').reverse());
  }
  if (path === '') throw invalid(`Path "${target}" of device "${device}" leads to the root of the instance`);
  if (PROCESS_LINKS.test(path))
    throw invalid(`Path "${target}" of device "${device}" leads to the files of a process. Use a different path`);
  return path;
}

/**
 * The directory that a mount covers, relative to `root`. The container may change it at any time, so read it through `incus-sidecar stage`.
 * @returns Undefined if the container has no directory there.
 */
export async function coveredDirectory(root: string, mount: Target): Promise<string | undefined> {
  const target = await mountTarget(root, mount);
  return (await ifPresent(lstat(root + target)))?.isDirectory() === true ? target.slice(1) : undefined;
}

/** Mounts with the targets that they have when an instance starts, parents first. @throws Fault `invalid` */
export async function mountsAtStart(root: string, mounts: readonly MountSpec[]): Promise<MountSpec[]> {
  const given = mounts.toSorted(byDepth);
  const resolved = await resolveInOrder(root, given);
  // A link can lead to a different depth.
  const sorted = resolved.toSorted(byDepth);
  if (sorted.every((mount, index) => mount === resolved[index])) return sorted;
  // In the new order a mount can bring a link into the path of a later one, and LXC would follow that link on the host.
  const moved = (await resolveInOrder(root, sorted)).find(({ target }, index) => target !== sorted[index]?.target);
  if (moved !== undefined)
    throw invalid(`The path of device "${moved.device}" leads through a link in a different disk. Use "${moved.target}"`);
  return sorted;
}

async function resolveInOrder(root: string, mounts: readonly MountSpec[]): Promise<MountSpec[]> {
  // LXC mounts a new file system there.
  const covers: Cover[] = [{ target: '/dev' }];
  const resolved: MountSpec[] = [];
  for (const mount of mounts) {
    const target = await mountTarget(root, mount, covers);
    if (mount.shadowed !== true) covers.push({ target, source: mount.source });
    resolved.push({ ...mount, target });
  }
  return resolved;
}

/** @throws the error, unless it says that the path is missing or is not a link */
function asNoLink(error: unknown): undefined {
  if (isMissing(error) || (error as NodeJS.ErrnoException).code === 'EINVAL') return undefined;
  throw error;
}
