import { notImplemented } from '@incus/base/fault.js';
import type { Snapshots } from '../contract/snapshots.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { snapshotsPath, volumePath } from '../layout/volume-layout.js';
import { mountsIn, refuseForeign } from '../trees/foreign-objects.js';
import { cephSnapshotPath } from './cephfs-layout.js';
import type { CephfsParts } from './cephfs-parts.js';
import type { CephfsVolumes } from './cephfs-volumes.js';
import { ownSnapshots, pruneLinks, removeSnapshot, requireFreeSnapshot, takeSnapshot, withLink } from './snapshot-links.js';

export class CephfsSnapshots implements Snapshots {
  constructor(
    private readonly parts: Pick<CephfsParts, 'pools' | 'changes' | 'trees' | 'servers'>,
    private readonly volumes: Pick<CephfsVolumes, 'restore' | 'checkForeignObjects'>,
  ) {}

  directory(pool: PoolSpec, volume: VolumeRef): string {
    return snapshotsPath(pool, volume);
  }

  path(pool: PoolSpec, snapshot: SnapshotRef): string {
    return cephSnapshotPath(pool, snapshot);
  }

  async activate(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    await (await this.parts.pools.files(pool)).liveness.require();
    return cephSnapshotPath(pool, snapshot);
  }

  async list(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    return ownSnapshots(await this.parts.pools.files(pool), pool, volume);
  }

  /** CephFS takes a snapshot only of the directory itself. So the volume, which is unused then, has the source's content for a moment. */
  async create(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void> {
    const { pools, changes, trees, servers } = this.parts;
    const [files, path] = [await pools.files(pool), volumePath(pool, snapshot)];
    await requireFreeSnapshot(files, pool, snapshot);
    signal.throwIfAborted();
    const take = (): Promise<void> => withLink(files, pool, snapshot, () => takeSnapshot(files, path, snapshot.snapshot));
    if (source === undefined) return changes.requireWhole(pool, snapshot).then(take);
    await this.volumes.checkForeignObjects(pool, snapshot, { action: 'replace' });
    try {
      await trees.still(pool, snapshot, source, signal, (tree) =>
        changes.borrow(pool, snapshot, async ({ mirror }) => {
          await servers.end(path);
          await mirror(tree, signal);
          await take();
        }),
      );
    } catch (error) {
      await removeSnapshot(files, pool, snapshot);
      throw error;
    }
  }

  areAtomic(): Promise<boolean> {
    return Promise.resolve(true);
  }

  /** A snapshot of CephFS cannot outlive its volume. */
  capture(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  canCapture(): Promise<boolean> {
    return Promise.resolve(false);
  }

  async rename(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    const [files, source, to] = [await this.parts.pools.files(pool), cephSnapshotPath(pool, from), { ...from, snapshot: newName }];
    await requireFreeSnapshot(files, pool, to);
    refuseForeign(`rename snapshot "${from.diskName}/${from.snapshot}"`, await mountsIn([source], {}));
    await this.parts.servers.end(source);
    await withLink(files, pool, to, (path) => files.move(source, path));
    await pruneLinks(files, pool, from);
  }

  rewrite(): Promise<void> {
    return Promise.reject(notImplemented('changing the files of a CephFS snapshot'));
  }

  async delete(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    await this.volumes.checkForeignObjects(pool, snapshot, { action: 'delete' });
    await this.parts.servers.end(cephSnapshotPath(pool, snapshot));
    await removeSnapshot(await this.parts.pools.files(pool), pool, snapshot);
  }

  restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    return this.volumes.restore(pool, snapshot, signal);
  }
}
