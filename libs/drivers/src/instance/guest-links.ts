/** A guest can replace the source of one of its disks by a symbolic link, if it can write to a directory above it. */
import { dirname, join, resolve } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ifPresent } from '../host/files/if-present.js';
import { lstat, readlink, realpath } from '../host/lanes/files.js';
import { orLate } from '../host/lanes/unless-late.js';

/** As many as the kernel follows. */
const LINKS_MAX = 40;

/** A directory of the host that a guest can write to. */
export interface GuestDirectory {
  readonly path: string;
  /** Whether the guest can create a link there that this user of the host owns. */
  readonly isGuest: (uid: number) => boolean;
}

export interface GuestReach {
  readonly directories: readonly GuestDirectory[];
  /** Whether only guests have this user ID. */
  readonly isOnlyGuest: (uid: number) => boolean;
}

interface Link {
  readonly path: string;
  readonly uid: number;
}

export const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(join(directory, '/'));

/**
 * Follows the links of a disk's source. The end of the path may be missing.
 * @returns The path without links. A guest may change it again, so open it without following any.
 * @throws Fault `invalid` if a link that a guest can have made leads out of the directory that the guest has
 */
export async function resolveSource(source: string, reach: GuestReach): Promise<string> {
  if ((await ifPresent(realpath(source))) === resolve(source)) return resolve(source);
  const { real, links } = await follow(source);
  if (links.length === 0) return real;
  const directories = await Promise.all(reach.directories.map(withRealPath));
  for (const link of links) {
    const bounds = directories
      .filter(({ path, isGuest }) => isWithin(dirname(link.path), path) && isGuest(link.uid))
      .map(({ path }) => path);
    if (bounds.length === 0 && reach.isOnlyGuest(link.uid)) bounds.push(dirname(link.path));
    if (bounds.length > 0 && !bounds.some((bound) => isWithin(real, bound)))
      throw invalid(
        `The link ${quote(link.path)} leads out of a directory that an instance can write to. If you made that link, set the source to ${quote(real)}`,
      );
  }
  return real;
}

/** The change of one disk does not wait for a different one that is stalled. */
async function withRealPath(directory: GuestDirectory): Promise<GuestDirectory> {
  const path = await orLate(directory.path, (given) => ifPresent(realpath(given)));
  return path === undefined || path === 'late' ? directory : { ...directory, path };
}

async function follow(source: string): Promise<{ readonly real: string; readonly links: Link[] }> {
  const ahead = source.split('/').reverse();
  const links: Link[] = [];
  let real = '/';
  for (let name = ahead.pop(); name !== undefined; name = ahead.pop()) {
    const path = join(real, name);
    const found = await ifPresent(lstat(path));
    if (found?.isSymbolicLink() !== true) {
      real = path;
      continue;
    }
    if (links.push({ path, uid: found.uid }) > LINKS_MAX) throw invalid(`The path ${quote(source)} has too many levels of symbolic links`);
    const target = await readlink(path);
    if (target.startsWith('/')) real = '/';
    ahead.push(...target.split('/').reverse());
  }
  return { real, links };
}
