import { invalid } from '@incus/base/fault.js';
import { ifPresent, isMissing } from '../../host/files/if-present.js';
import type { MountSpec } from '../spec/mount.js';
import { readlinkSync } from '../../host/lanes/blocking.js';
import { lstat, readlink } from '../../host/lanes/files.js';

/** As many as the kernel follows. */
const LINKS_MAX = 40;

interface Cover {
  readonly target: string;
  /** Where the host sees its content. Undefined: it is empty. */
  readonly source?: string;
}

type Target = Pick<MountSpec, 'device' | 'target'>;

/** Yields paths of the host, and gets the content of the link at each. Undefined: there is no link. */
type LinkWalk<T> = Generator<string, T, string | undefined>;

/** See {@link walkToTarget}. */
export const mountTargetAsync = (root: string, mount: Target): Promise<string> => follow(walkToTarget(root, mount, []));

/** Mounts with the targets that they have when an instance starts. */
export const mountsAtStartAsync = (root: string, mounts: readonly MountSpec[]): Promise<MountSpec[]> => follow(walkAtStart(root, mounts));

/** @deprecated It blocks while the instance's pool is silent. Use {@link mountTargetAsync}. */
export const mountTarget = (root: string, mount: Target, covers: readonly Cover[] = []): string =>
  followSync(walkToTarget(root, mount, covers));

/** @deprecated It blocks while the instance's pool is silent. Use {@link mountsAtStartAsync}. */
export const mountsAtStart = (root: string, mounts: readonly MountSpec[]): MountSpec[] => followSync(walkAtStart(root, mounts));

/**
 * Where a mount's target leads to inside the instance, without links. LXC refuses targets with a link in them when an instance
 * starts; a running one has to agree with it. Links never lead out of `root`.
 * @param root Its root file system as the host sees it.
 * @param covers Earlier mounts, with resolved targets. Below these, their content counts instead of that of `root`.
 * @throws Fault `invalid` when it leads to the root itself, or nowhere.
 */
function* walkToTarget(root: string, { device, target }: Target, covers: readonly Cover[]): LinkWalk<string> {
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
    const link = cover.source === undefined ? undefined : yield `${cover.source}${path.slice(cover.target.length)}/${name}`;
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
  const target = await mountTargetAsync(root, mount);
  return (await ifPresent(lstat(root + target)))?.isDirectory() === true ? target.slice(1) : undefined;
}

function* walkAtStart(root: string, mounts: readonly MountSpec[]): LinkWalk<MountSpec[]> {
  // LXC mounts a new file system there.
  const covers: Cover[] = [{ target: '/dev' }];
  const resolved: MountSpec[] = [];
  for (const mount of mounts) {
    const target = yield* walkToTarget(root, mount, covers);
    if (mount.shadowed !== true) covers.push({ target, source: mount.source });
    resolved.push({ ...mount, target });
  }
  return resolved;
}

async function follow<T>(walk: LinkWalk<T>): Promise<T> {
  let step = walk.next();
  while (!step.done) step = walk.next(await readlink(step.value).catch(asNoLink));
  return step.value;
}

function followSync<T>(walk: LinkWalk<T>): T {
  let step = walk.next();
  while (!step.done) step = walk.next(linkAt(step.value));
  return step.value;
}

function linkAt(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch (error) {
    return asNoLink(error);
  }
}

/** @throws the error, unless it says that the path is missing or is not a link */
function asNoLink(error: unknown): undefined {
  if (isMissing(error) || (error as NodeJS.ErrnoException).code === 'EINVAL') return undefined;
  throw error;
}
