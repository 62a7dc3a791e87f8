import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { run, TRANSFER } from '../../host/programs/process.js';
import { writingOnlyIn } from '../../storage/transport/enclosure.js';
import { idMapText } from '../spec/id-range.js';
import type { ContainerRoot, Ownership } from '../spec/made-source.js';
import type { MountSpec } from '../spec/mount.js';
import { type FileHandle, readdir, rename, stat } from '../../host/lanes/files.js';
import { moveEntries } from '../../host/lanes/move-entries.js';
import { coveredDirectory } from './mount-target.js';
import { entryOf, openCreating, openDirectory, overridden, setOwnership } from './volume-directories.js';

/*
 * Fills an empty volume with the files that its mount will cover. The copy is made in `PARTIAL`, is renamed to `COMPLETE` when it is on
 * disk, and is then moved up. After a crash, the next call discards the first directory or finishes the second.
 *
 * Neither side is trusted, and other containers may use the volume: programs run in an enclosure, and this file uses descriptors.
 */
const PARTIAL = '.incus-copy.partial';
const COMPLETE = '.incus-copy.complete';
const NOT_CONTENT: ReadonlySet<string> = new Set(['lost+found', '.zfs', PARTIAL]);

/** Runs in a mount namespace of its own, where the covered directory takes the place of the root file system. */
const WITH_COVERED = `sidecar=$1 root=$2 covered=$3 uids=$4 gids=$5; shift 5
"$sidecar" stage "$root" "$covered" "$root"
[ -z "$uids" ] || "$sidecar" idmap "$root" "$uids" "$gids"
exec "$@"`;

export interface InitialCopy {
  readonly sidecarPath: string;
  /** With the IDs that the files get in the volume. */
  readonly root: ContainerRoot;
  readonly mount: Pick<MountSpec, 'device' | 'target'>;
  /** The directory of the volume, and the path in it that is mounted. */
  readonly volume: string;
  readonly path: string;
  /** For the directories of `path` that are missing. */
  readonly defaults: Ownership;
  /** Overrides the ownership of the covered directory. */
  readonly chosen: Partial<Ownership>;
}

/** @returns Whether the directory has content afterwards. */
export async function copyInitialFiles(copy: InitialCopy): Promise<boolean> {
  const directory = await openCreating(copy.volume, copy.path, { ...copy.defaults, ...copy.chosen });
  try {
    const names = await readdir(entryOf(directory, '.'));
    if (names.includes(PARTIAL)) await discard(copy, PARTIAL);
    const isCopied = names.includes(COMPLETE) || (!hasContent(names) && (await copyCovered(copy, directory)));
    if (isCopied) await moveUp(copy, directory);
    return hasContent(await readdir(entryOf(directory, '.')));
  } finally {
    await directory.close();
  }
}

/**
 * Copies a directory of a stopped container to the same path in a new root file system, and replaces the directory there.
 * Of `/` it copies the entries that the new one lacks.
 */
export async function carryDirectory(sidecarPath: string, from: string, to: string, target: string): Promise<void> {
  const mount = { device: 'home', target };
  const path = target === '/' ? '' : await coveredDirectory(from, mount);
  if (path === undefined) return;
  const defaults = { uid: 0, gid: 0, mode: 0o755 };
  const copy = { sidecarPath, root: { rootfsPath: from, idmap: [] }, mount, volume: to, path, defaults, chosen: {} };
  if (path !== '') await discard(copy, '');
  const directory = await openCreating(to, path, defaults);
  try {
    await copyInto(copy, directory, path || '.');
    await moveUp(copy, directory);
  } finally {
    await directory.close();
  }
}

/** Whether {@link copyInitialFiles} has nothing to do. It may run during that. */
export async function isFilled(copy: InitialCopy): Promise<boolean> {
  const directory = await openCreating(copy.volume, copy.path, { ...copy.defaults, ...copy.chosen });
  try {
    const names = await readdir(entryOf(directory, '.'));
    return hasContent(names) && !names.includes(PARTIAL) && !names.includes(COMPLETE);
  } finally {
    await directory.close();
  }
}

/** Whether a volume is as its driver has made it: empty, and only root can list it. */
export async function isUntouched(volume: string): Promise<boolean> {
  return ((await stat(volume)).mode & 0o7777) === 0o711 && !hasContent(await readdir(volume));
}

const hasContent = (names: readonly string[]): boolean => names.some((name) => !NOT_CONTENT.has(name));

/** @returns false if the container has no directory to copy */
async function copyCovered(copy: InitialCopy, directory: FileHandle): Promise<boolean> {
  const covered = await coveredDirectory(copy.root.rootfsPath, copy.mount);
  if (covered !== undefined) await copyInto(copy, directory, covered);
  return covered !== undefined;
}

async function copyInto(copy: InitialCopy, directory: FileHandle, covered: string): Promise<void> {
  const { sidecarPath, root, volume, path } = copy;
  const copier = writingOnlyIn(sidecarPath, volume, [sidecarPath, 'copy', root.rootfsPath, join(volume, path, PARTIAL)]);
  const values = [sidecarPath, root.rootfsPath, covered, idMapText(root.idmap, 'uid'), idMapText(root.idmap, 'gid')];
  try {
    await program(['unshare', '--mount', '--propagation', 'slave', 'sh', '-ec', WITH_COVERED, 'sh', ...values, ...copier]);
    if ((await readdir(entryOf(directory, PARTIAL))).length > 0) await program(['sync', '--file-system', '--', volume]);
    await rename(entryOf(directory, PARTIAL), entryOf(directory, COMPLETE));
  } catch (error) {
    await discard(copy, PARTIAL);
    throw error;
  }
}

async function moveUp(copy: InitialCopy, directory: FileHandle): Promise<void> {
  const complete = await openDirectory(entryOf(directory, COMPLETE));
  try {
    await setOwnership(directory, overridden(await complete.stat(), copy.chosen));
    // A file that a different container has created during the copy stays.
    await moveEntries(complete.path, directory.path);
  } finally {
    await complete.close();
  }
  await discard(copy, COMPLETE);
  await directory.sync();
}

const discard = ({ sidecarPath, volume, path }: InitialCopy, name: string): Promise<void> =>
  program(writingOnlyIn(sidecarPath, volume, ['rm', '-rf', '--one-file-system', '--', join(volume, path, name)]));

async function program(argv: readonly [string, ...string[]]): Promise<void> {
  const { exitCode, stderr } = await run(argv, TRANSFER);
  if (exitCode !== 0) throw new Fault('internal', stderr.trim().slice(-2000) || `${argv[0]} ended with exit status ${exitCode}`);
}
