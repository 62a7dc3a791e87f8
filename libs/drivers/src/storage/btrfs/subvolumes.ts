import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { requireNoMounts } from '../trees/foreign-objects.js';
import { run, runOk } from '../programs/programs.js';
import { removeTree } from '../trees/tree-removal.js';
import { lstat, readdir, rename, rmdir } from '../../host/lanes/files.js';
import { matching } from '../trees/matching.js';
import { lanes } from '../../host/lanes/lanes.js';
import { isLaneFault } from '../../host/lanes/lane.js';

/** Number of the inode that the root directory of every subvolume has (BTRFS_FIRST_FREE_OBJECTID). */
const ROOT_INODE = 256;

/** A nested subvolume. */
export interface Nested {
  /** Relative to the outer one. */
  readonly path: string;
  readonly uuid: string;
  /** Set for a snapshot of the outer one. */
  readonly isSnapshotOfOuter?: true;
}

export async function isSubvolume(path: string): Promise<boolean> {
  const found = await ifPresent(lstat(path));
  return found?.isDirectory() === true && found.ino === ROOT_INODE;
}

/** Number of the subvolume that the path is in. */
export const rootId = async (path: string): Promise<string> => (await runOk(['btrfs', 'inspect-internal', 'rootid', path])).trim();

export async function isReadOnly(path: string): Promise<boolean> {
  return (await runOk(['btrfs', 'property', 'get', '-t', 'subvol', path, 'ro'])).trim() === 'ro=true';
}

/** A received subvolume becomes writable only by force. That is safe: the bases of incremental streams are replica trees, which stay read-only. */
export async function setReadOnly(path: string, readonly: boolean): Promise<void> {
  await runOk(['btrfs', 'property', 'set', '-f', '-t', 'subvol', path, 'ro', String(readonly)]);
}

export async function createSubvolume(path: string): Promise<void> {
  await runOk(['btrfs', 'subvolume', 'create', path]);
}

/** One subvolume, without those inside of it: in their place are empty directories. */
export async function snapshotSubvolume(source: string, target: string, options: { readonly readonly?: boolean } = {}): Promise<void> {
  await runOk(['btrfs', 'subvolume', 'snapshot', ...(options.readonly === true ? ['-r'] : []), source, target]);
}

/** As {@link snapshotSubvolume}. It starts the program only after a failure, to try again and to say what is wrong. */
export async function cloneSubvolume(source: string, target: string): Promise<void> {
  const lane = await lanes.of(target, 'entry');
  if (lane === undefined) return snapshotSubvolume(source, target);
  await lane.run([{ kind: 'snapshot', path: source, data: target }]).catch((error: NodeJS.ErrnoException) => {
    if (isLaneFault(error) || error.code === 'EEXIST') throw error;
    return snapshotSubvolume(source, target);
  });
}

/** Whether other subvolumes are right inside of this one. */
export async function hasNested(path: string): Promise<boolean> {
  return (await list(path, '-o')).trim() !== '';
}

/** Everything nested in a subvolume, at any depth, outer ones before inner ones. */
export async function nestedSubvolumes(path: string): Promise<Nested[]> {
  if (!(await hasNested(path))) return [];
  // Listed from the subvolume itself, paths of what lies below it are relative to it.
  const [outer, listed] = await Promise.all([identityOf(path), list(path, '-p')]);
  const [nested, parents]: [Nested[], Set<string>] = [[], new Set([outer.id])];
  // A name with a newline can forge a line, in the list of every volume of the pool. So only the subvolume itself is believed.
  for (const candidate of descendants(listed, outer.id)) {
    const found = await identityAt(path, candidate);
    if (found === undefined || !parents.has(found.parentId)) continue;
    parents.add(found.id);
    nested.push({ path: candidate, uuid: found.uuid, ...(found.parentUuid === outer.uuid ? { isSnapshotOfOuter: true } : {}) });
  }
  return nested;
}

interface Identity {
  readonly id: string;
  readonly uuid: string;
  /** Of the subvolume that contains it. */
  readonly parentId: string;
  /** Of the subvolume that it is a snapshot of; `-` for none. */
  readonly parentUuid: string;
}

async function identityOf(path: string): Promise<Identity> {
  const shown = await runOk(['btrfs', 'subvolume', 'show', path]);
  const field = (name: string): string => {
    const value = new RegExp(`\\n\\t${name}:\\s+(\\S+)`).exec(shown)?.[1];
    if (value === undefined) throw new Fault('internal', `btrfs did not show the ${name} of subvolume "${path}"`);
    return value;
  };
  return { id: field('Subvolume ID'), uuid: field('UUID'), parentId: field('Parent ID'), parentUuid: field('Parent UUID') };
}

/** Undefined unless `path` leads from `root` to a subvolume, and through no link. */
async function identityAt(root: string, path: string): Promise<Identity | undefined> {
  const isThere = async (): Promise<boolean> => {
    try {
      return (await hasPlainParents(root, path)) && (await isSubvolume(join(root, path)));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENAMETOOLONG') return false;
      throw error;
    }
  };
  if (!(await isThere())) return undefined;
  try {
    return await identityOf(join(root, path));
  } catch (error) {
    // A running container may have deleted it.
    if (await isThere()) throw error;
    return undefined;
  }
}

/** Whether `root` and everything between it and `path` are directories, and no links. */
async function hasPlainParents(root: string, path: string): Promise<boolean> {
  const parts = path.split('/');
  for (let length = 0; length < parts.length; length++) {
    const directory = await ifPresent(lstat(join(root, ...parts.slice(0, length))));
    if (directory?.isDirectory() !== true) return false;
  }
  return true;
}

const list = (path: string, ...options: string[]): Promise<string> => runOk(['btrfs', 'subvolume', 'list', ...options, path]);

/**
 * The paths of the subvolumes below one in a list made with `-p`, outer ones first. Containers choose the names, so a name may hold a
 * newline and a forged line. Such a line hides no real one, and a path that leads out of the subvolume is dropped. The caller checks the rest.
 */
export function descendants(listed: string, id: string): string[] {
  const children = new Map<string, { readonly own: string; readonly path: string }[]>();
  for (const line of listed.split('\n')) {
    const [, own = '', parent = '', path] = /^ID (\d+) gen \d+ parent (\d+) top level \d+ path (.+)$/.exec(line) ?? [];
    if (!children.has(parent)) children.set(parent, []);
    if (path !== undefined) children.get(parent)?.push({ own, path });
  }
  const [below, paths] = [new Set([id]), new Set<string>()];
  for (const parent of below)
    for (const { own, path } of children.get(parent) ?? []) {
      below.add(own);
      if (path.split('/').every((part) => part !== '' && part !== '.' && part !== '..')) paths.add(path);
    }
  return [...paths].sort((a, b) => depth(a) - depth(b) || (a < b ? -1 : 1));
}

const depth = (path: string): number => path.split('/').length;

/**
 * A writable snapshot with all nested subvolumes, those that were read-only being so again.
 * @param target In a directory that nobody else can write to. On failure part of it may be left.
 */
export async function copySubvolume(source: string, target: string): Promise<void> {
  const nested = await nestedSubvolumes(source);
  await snapshotSubvolume(source, target);
  const readonly: string[] = [];
  for (const { path, uuid } of nested) {
    const from = join(source, path);
    const to = await clearPlace(target, path);
    // It was deleted after the listing, or its line was forged.
    if (to === undefined || !(await isSubvolume(from))) continue;
    await snapshotSubvolume(from, to);
    // A running container can replace its subvolume by a link to one of a different volume.
    if ((await identityOf(to)).parentUuid !== uuid)
      throw new Fault('internal', 'A subvolume was replaced while it was being copied', { path });
    if (await isReadOnly(from)) readonly.push(to);
  }
  for (const path of readonly.reverse()) await setReadOnly(path, true);
}

/**
 * Makes place for a nested subvolume in a copy: the empty directory that stands for it goes.
 * @returns Undefined where the copy has no such directory, because it was renamed or replaced in between.
 */
export async function clearPlace(root: string, path: string): Promise<string | undefined> {
  if (!(await hasPlainParents(root, path))) return undefined;
  const place = join(root, path);
  try {
    await rmdir(place);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOTEMPTY' || code === 'ENOTDIR') return undefined;
    if (code !== 'ENOENT') throw error;
  }
  return place;
}

/**
 * Removes a subvolume with all that is in it; a directory or nothing at all is as welcome. In one step when nothing is
 * nested, otherwise after a rename, so that a crash leaves no half of it under its name.
 * @param trash Directory of the same file system for what is on its way out.
 * @param beforeNested Runs before the first change to a subvolume that has others in it.
 */
export async function removeSubvolume(path: string, trash: string, beforeNested?: () => Promise<void>): Promise<void> {
  if ((await ifPresent(lstat(path))) === undefined) return;
  if (!(await isSubvolume(path))) return removeDirectory(path, trash);
  if ((await run(['btrfs', 'subvolume', 'delete', path])).exitCode === 0) return;
  await beforeNested?.();
  let aside = path;
  if (dirname(path) !== trash) {
    aside = join(trash, randomBytes(8).toString('hex'));
    await setReadOnly(path, false);
    await rename(path, aside);
  }
  await removeNested(aside);
  if ((await run(['btrfs', 'subvolume', 'delete', aside])).exitCode === 0) return;
  await removeByWalking(aside);
}

async function removeNested(path: string): Promise<void> {
  const listed = (await nestedSubvolumes(path)).map((one) => join(path, one.path));
  const nested = await matching(listed, isSubvolume);
  // A subvolume cannot be taken out of a read-only one.
  for (const one of [path, ...nested]) await setReadOnly(one, false);
  for (const one of nested.reverse()) await run(['btrfs', 'subvolume', 'delete', one]);
}

/** For names with newlines, which no listing shows: an empty subvolume can be removed like a directory. */
async function removeByWalking(path: string): Promise<void> {
  await requireNoMounts(path);
  const result = await run(['rm', '--recursive', '--force', '--', path]);
  if (result.exitCode !== 0) throw new Fault('internal', `Failed to remove: ${result.stderr.trim().slice(-2000)}`, { path });
}

async function removeDirectory(path: string, trash: string): Promise<void> {
  for (const name of await readdir(path)) {
    if (await isSubvolume(join(path, name))) await removeSubvolume(join(path, name), trash);
  }
  await removeTree(path);
}
