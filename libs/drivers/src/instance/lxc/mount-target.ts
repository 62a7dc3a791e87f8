import { invalid } from '@incus/base/fault.js';
import { ifPresent, isMissing } from '../../host/files/if-present.js';
import { byDepth, type MountSpec } from '../spec/mount.js';
import { lstat, readlink } from '../../host/lanes/files.js';

/** As many as the kernel follows. */
const LINKS_MAX = 40;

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
 * @throws Fault `invalid` when it leads to the root itself, or nowhere.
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

/** Mounts with the targets that they have when an instance starts, parents first. */
export async function mountsAtStart(root: string, mounts: readonly MountSpec[]): Promise<MountSpec[]> {
  // LXC mounts a new file system there.
  const covers: Cover[] = [{ target: '/dev' }];
  const resolved: MountSpec[] = [];
  for (const mount of mounts.toSorted(byDepth)) {
    const target = await mountTarget(root, mount, covers);
    if (mount.shadowed !== true) covers.push({ target, source: mount.source });
    resolved.push({ ...mount, target });
  }
  // A link can lead to a different depth.
  return resolved.sort(byDepth);
}

/** @throws the error, unless it says that the path is missing or is not a link */
function asNoLink(error: unknown): undefined {
  if (isMissing(error) || (error as NodeJS.ErrnoException).code === 'EINVAL') return undefined;
  throw error;
}
