import { dirname, join, relative } from 'node:path';
import type { PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { alreadyThere, snapshotPath, snapshotsPath, volumePath } from '../layout/volume-layout.js';
import type { CephfsFiles } from './cephfs-files.js';
import { cephSnapshotPath, isInherited, requireSnapshotName, snapDirectory } from './cephfs-layout.js';

/**
 * A snapshot in `.snap` is ours if it has a link in `custom-snapshots`. The link is made first and removed last, so that a crash leaves at
 * most a link without a snapshot, which counts as nothing.
 */

/** All snapshots of a volume's directory, also those of others. */
export const cephSnapshots = async (files: CephfsFiles, pool: PoolSpec, volume: VolumeRef): Promise<string[]> =>
  (await files.names(snapDirectory(volumePath(pool, volume)))).filter((name) => !isInherited(name));

export async function ownSnapshots(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
  const linked = await files.names(snapshotsPath(pool, volume));
  return linked.length === 0 ? [] : (await cephSnapshots(files, pool, volume)).filter((name) => linked.includes(name));
}

/** @throws Fault `conflict` when the name is taken, `invalid` when CephFS refuses it */
export async function requireFreeSnapshot(files: CephfsFiles, pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
  requireSnapshotName(snapshot.snapshot);
  const path = cephSnapshotPath(pool, snapshot);
  if (await files.exists(path)) throw alreadyThere('Snapshot', pool, path);
}

/** The link is relative, so that it holds wherever a server mounts the pool. */
export async function addLink(files: CephfsFiles, pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
  const link = snapshotPath(pool, snapshot);
  await files.ensureDirectory(dirname(link));
  await files.setLink(link, relative(dirname(link), cephSnapshotPath(pool, snapshot)));
}

/** Gives a snapshot its link, and has `make` put it at its path. */
export async function withLink(
  files: CephfsFiles,
  pool: PoolSpec,
  snapshot: SnapshotRef,
  make: (path: string) => Promise<void>,
): Promise<void> {
  await addLink(files, pool, snapshot);
  try {
    await make(cephSnapshotPath(pool, snapshot));
  } catch (error) {
    await pruneLinks(files, pool, snapshot);
    throw error;
  }
}

/** Safe to repeat. A snapshot without a link stays. */
export async function removeSnapshot(files: CephfsFiles, pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
  const link = snapshotPath(pool, snapshot);
  if (await files.exists(link)) {
    await files.removeDirectory(cephSnapshotPath(pool, snapshot));
    await files.removeFile(link);
  }
  await files.removeIfEmpty(dirname(link));
}

/** Removes the links without a snapshot: stock Incus cannot list a volume's snapshots while there is one. */
export async function pruneLinks(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef): Promise<void> {
  const directory = snapshotsPath(pool, volume);
  const linked = await files.names(directory);
  const present = linked.length === 0 ? [] : [...(await cephSnapshots(files, pool, volume)), ...(await files.directories(directory))];
  for (const name of linked) if (!present.includes(name)) await files.removeFile(join(directory, name));
  await files.removeIfEmpty(directory);
}

/** After the volume's directory was renamed. Safe to repeat. */
export async function moveLinks(files: CephfsFiles, pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
  for (const snapshot of await files.names(snapshotsPath(pool, from))) await addLink(files, pool, { ...to, snapshot });
  for (const volume of [from, to]) await pruneLinks(files, pool, volume);
}

/** CephFS does not wait for the data that this member has cached. */
export async function takeSnapshot(files: CephfsFiles, tree: string, name: string): Promise<void> {
  await files.flush(tree);
  await files.makeDirectory(join(snapDirectory(tree), name));
}
