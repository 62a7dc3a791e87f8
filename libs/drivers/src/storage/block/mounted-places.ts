import { join } from 'node:path';
import { ifPresent } from '../../host/files/if-present.js';
import { type MountEntry, mountPointsBelow, readMounts, unmountFileSystem } from '../../host/disks/mount.js';
import type { PoolSpec } from '../contract/specs.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { removeTree } from '../trees/tree-removal.js';
import { CONTENT_FOLDERS, FOLDERS, FORMER, STAGING, stagingPath } from '../layout/volume-layout.js';
import { isPresent, readdir, rmdir } from '../../host/lanes/files.js';
import { change, completeStep, type FileChange, runStep } from '../../host/lanes/steps.js';
import { isLaneFault } from '../../host/lanes/lane.js';

/**
 * Pools whose trees are file systems of their own: each has a directory in the pool, on which it is mounted. What there is, the file
 * systems say; a directory without one is what a crash left.
 */

/** A file system that belongs to a path. */
export interface Mountable {
  /** Whether it is what is mounted there. */
  isMountedAs(entry: MountEntry): Promise<boolean>;
  mount(): Promise<void>;
}

/** Creates the directories for a pool's disks. Their devices are linked on demand. */
export async function arrangeDiskPlaces(places: PoolSpec, paths: Iterable<string>): Promise<void> {
  await removeTree(places.path);
  for (const folder of [...Object.keys(CONTENT_FOLDERS), FOLDERS.image, FORMER, STAGING]) await makePlace(join(places.path, folder));
  for (const path of paths) await makePlace(path);
}

const newPlace = (path: string): FileChange => change.mkdir(path, { recursive: true, mode: 0o700 });

/**
 * Creates the mount point of a tree, which is inaccessible while nothing is mounted. The lane does not refuse it: a tree that a program
 * has just made would be lost without its directory.
 */
export const makePlace = (path: string): Promise<void> => completeStep(newPlace(path));

/** After a program has renamed a tree. It has a directory at every moment. */
export const movePlace = (from: string, to: string): Promise<void> => completeStep(newPlace(to), change.rmdir(from));

/** Also answers for a mounted tree that has stalled, which can then be released or deleted. */
export async function hasPlace(path: string): Promise<boolean> {
  try {
    return await isPresent(path);
  } catch (error) {
    if (isLaneFault(error) && (await isMountPoint(path))) return true;
    throw error;
  }
}

/** Whether a tree is at one of two paths. The third look finds one that has moved back between the other two. */
export const isAtEither = async (path: string, other: string): Promise<boolean> =>
  (await hasPlace(path)) || (await hasPlace(other)) || hasPlace(path);

export const isMountPoint = async (path: string): Promise<boolean> => (await mountedType(path)) !== undefined;

/** The type of the file system that is mounted at a path. */
export async function mountedType(path: string): Promise<string | undefined> {
  return (await readMounts()).find((entry) => entry.mountPoint === path)?.type;
}

/** Unmounts everything at and below a path. A busy mount is detached lazily. */
export async function unmountPlace(path: string): Promise<void> {
  for (const point of await mountPointsBelow(path)) await unmountFileSystem(point);
}

/**
 * After {@link unmountPlace}, before the device is removed or released. A program with a mount namespace of its own, such as the rsync of a
 * different volume, keeps its copy of the mount unless unmounts propagate to it. The kernel drops all copies when their mount point
 * is replaced.
 */
export async function dropMountCopies(pool: Pick<PoolSpec, 'path'>, path: string): Promise<void> {
  if (!(await isPresent(path))) return;
  const fresh = stagingPath(pool.path, 'place');
  try {
    await runStep(newPlace(fresh), change.rename(fresh, path));
  } catch (error) {
    if (isLaneFault(error)) throw error;
    // The directory holds files, or the disk is full. If a copy remains, the next step reports the device as busy.
    await ifPresent(rmdir(fresh));
  }
}

/** Removes the directory of a tree that is gone, or was never there. */
export async function removePlace(path: string): Promise<void> {
  if (!(await isPresent(path))) return;
  await unmountPlace(path);
  await rmdir(path);
}

export interface PlaceFailures {
  /** A tree could not be mounted. */
  readonly onDamage: (path: string, error: unknown) => Promise<void>;
  readonly onProblem: OnProblem;
}

/**
 * Brings directories and mounts in line with the file systems that there are. Files and mounts of others stay.
 * @param trees By path. Undefined for snapshots, which are mounted on demand.
 */
export async function arrangePlaces(
  pool: PoolSpec,
  trees: ReadonlyMap<string, Mountable | undefined>,
  { onDamage, onProblem }: PlaceFailures,
): Promise<void> {
  const mounts = new Map((await readMounts()).map((entry) => [entry.mountPoint, entry]));
  for (const path of await placesIn(pool)) {
    const tree = trees.get(path);
    const mounted = mounts.get(path);
    const isRight = trees.has(path) && (mounted === undefined || (await tree?.isMountedAs(mounted)) === true);
    if (isRight) continue;
    mounts.delete(path);
    if (trees.has(path) || path.startsWith(join(pool.path, STAGING)) || mounted?.source === COVER) await unmountPlace(path);
    if (!trees.has(path)) await reporting(onProblem, `"${path}" belongs to no volume and was left in place`, () => rmdir(path));
  }
  for (const [path, tree] of trees) {
    // A mounted volume may be stalled.
    if (mounts.has(path)) continue;
    await makePlace(path);
    await tree?.mount().catch((error: unknown) => onDamage(path, error));
  }
  for (const folder of snapshotFolders) await removeEmptyIn(join(pool.path, folder));
}

/** The source of the empty file system that covers the directory of a damaged volume. */
export const COVER = 'unusable-volume';

const directoriesIn = async (folder: string): Promise<string[]> =>
  (await readdir(folder, { withFileTypes: true })).filter((entry) => entry.isDirectory()).map(({ name }) => join(folder, name));

const snapshotFolders = Object.keys(CONTENT_FOLDERS).filter((folder) => folder.endsWith('-snapshots'));

async function removeEmptyIn(folder: string): Promise<void> {
  for (const path of await directoriesIn(folder)) if ((await readdir(path)).length === 0) await rmdir(path);
}

/** Every directory in the pool that stands for a tree. */
async function placesIn(pool: PoolSpec): Promise<string[]> {
  const places: string[] = [];
  for (const folder of [...Object.values(FOLDERS), FORMER, STAGING]) places.push(...(await directoriesIn(join(pool.path, folder))));
  for (const folder of snapshotFolders)
    for (const volume of await directoriesIn(join(pool.path, folder))) places.push(...(await directoriesIn(volume)));
  return places;
}
