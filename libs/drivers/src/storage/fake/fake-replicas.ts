import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { DISK_FILE, fileDisk, type VolumeDisk } from '../../disk/disk-file.js';
import type { FilesOrder, NewReplica, Replicas } from '../contract/replicas.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { isReplicaName } from '../layout/replica-names.js';
import { isDisk } from '../layout/volume-content.js';
import { freeVolumePath, listVolumes, snapshotPath, snapshotsPath, sourcePath, volumePath } from '../layout/volume-layout.js';
import { receiveDocument, sendDocument } from '../transport/channel.js';
import { removeIfEmpty } from '../trees/tree-paths.js';
import { copySmallTree } from '../../host/lanes/copy-tree.js';
import { lstat, mkdir, readdir, rename, rm } from '../../host/lanes/files.js';
import { filled, readFiles, writeFiles } from './fake-trees.js';

/** Works only between fakes: each update sends all files. */
export class FakeReplicas implements Replicas {
  readonly streams = undefined;

  async list(pool: PoolSpec): Promise<VolumeRef[]> {
    return (await listVolumes(pool)).filter(({ diskName }) => isReplicaName(diskName));
  }

  capturesAtomically(): Promise<boolean> {
    return Promise.resolve(false);
  }

  clonesAtOnce(): Promise<boolean> {
    return Promise.resolve(false);
  }

  replacedAtMs(): Promise<number> {
    return Promise.resolve(0);
  }

  create(pool: PoolSpec, tree: VolumeSpec, { base, diskBytes }: NewReplica): Promise<void> {
    return filled(volumePath(pool, tree), async (path, disk) => {
      if (base !== undefined) await copySmallTree(sourcePath({ pool, from: base }), path);
      else if (diskBytes !== undefined) await disk.fit(diskBytes);
    });
  }

  capture(pool: PoolSpec): Promise<void> {
    return Promise.reject(new Fault('internal', `Storage pool "${pool.name}" cannot clone volumes`));
  }

  async rename(pool: PoolSpec, from: VolumeRef | SnapshotRef, to: VolumeRef): Promise<void> {
    await rename(sourcePath({ pool, from }), await freeVolumePath(pool, to));
  }

  remove(pool: PoolSpec, tree: VolumeRef): Promise<void> {
    return rm(volumePath(pool, tree), { recursive: true, force: true });
  }

  disk(pool: PoolSpec, tree: VolumeRef): Promise<VolumeDisk> {
    return Promise.resolve(fileDisk(volumePath(pool, tree)));
  }

  flush(): Promise<void> {
    return Promise.resolve();
  }

  async isUnchangedSince(pool: PoolSpec, volume: VolumeRef, sinceMs: number): Promise<boolean> {
    return !(await hasChangedSince(volumePath(pool, volume), sinceMs));
  }

  async sendFiles(_pool: PoolSpec, directory: string, without: string | undefined, { channel }: FilesOrder): Promise<void> {
    await sendDocument(channel, await readFiles(directory, without));
  }

  async receiveFiles(pool: PoolSpec, tree: VolumeSpec, { channel }: FilesOrder): Promise<void> {
    const [path, files] = [volumePath(pool, tree), await receiveDocument(channel)];
    for (const name of await readdir(path)) if (name !== DISK_FILE || !isDisk(tree)) await rm(join(path, name), { recursive: true });
    await writeFiles(path, files as Record<string, string | null>);
  }

  promote(pool: PoolSpec, tree: VolumeRef, volume: VolumeSpec): Promise<void> {
    return this.rename(pool, tree, volume);
  }

  async promoteSnapshot(pool: PoolSpec, tree: VolumeRef, snapshot: SnapshotRef): Promise<void> {
    await mkdir(snapshotsPath(pool, snapshot), { recursive: true });
    await rename(volumePath(pool, tree), snapshotPath(pool, snapshot));
  }

  async demote(pool: PoolSpec, from: VolumeRef | SnapshotRef, tree: VolumeRef): Promise<void> {
    if (!('snapshot' in from)) await removeIfEmpty(snapshotsPath(pool, from));
    await this.rename(pool, from, tree);
  }
}

async function hasChangedSince(path: string, sinceMs: number): Promise<boolean> {
  const found = await lstat(path);
  if (found.ctimeMs >= sinceMs) return true;
  for (const name of found.isDirectory() ? await readdir(path) : []) if (await hasChangedSince(join(path, name), sinceMs)) return true;
  return false;
}
