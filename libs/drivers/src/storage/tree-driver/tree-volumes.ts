import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { conflict } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { Undo } from '@incus/base/undo.js';
import { diskBytesIn } from '../../disk/disk-file.js';
import { ifPresent } from '../../host/files/if-present.js';
import { isMountPoint } from '../block/mounted-places.js';
import { validateVolumeConfig } from '../config/volume-config.js';
import type {
  Config,
  CopySource,
  Fill,
  PoolSpec,
  SnapshotRef,
  VolumeContent,
  VolumeRef,
  VolumeSpec,
  VolumeType,
} from '../contract/specs.js';
import type { Handover } from '../contract/handover.js';
import type { PlannedChange, Volumes } from '../contract/volumes.js';
import { checkLayout } from '../layout/layout-check.js';
import { isReplicaName } from '../layout/replica-names.js';
import { copyBesideDisk, fitArrival, fitContent, makeEmptyContent } from '../layout/volume-content.js';
import {
  closeVolume,
  freeVolumePath,
  giveToInstance,
  isDirectory,
  listVolumes,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  volumePath,
} from '../layout/volume-layout.js';
import { limitInAdvance, limitTo } from '../trees/back-end.js';
import { checkChange } from '../trees/foreign-objects.js';
import { patience, writeBack } from '../trees/write-back.js';
import { readdir, rmdir } from '../../host/lanes/files.js';
import type { OpenPool } from './open-pools.js';
import type { TreeParts } from './tree-parts.js';
import { exists, moveIfNeeded, removeIfEmpty } from '../trees/tree-paths.js';

export class TreeVolumes implements Volumes {
  readonly delegate: Volumes['delegate'];

  constructor(private readonly parts: Omit<TreeParts, 'sidecar'>) {
    const { backEnd, pools } = parts;
    if (backEnd.delegate !== undefined) this.delegate = (pool, volume) => pools.open(pool).then(() => backEnd.delegate?.(pool, volume));
  }

  validate(type: VolumeType, config: Config, name = '', content: VolumeContent = 'filesystem'): void {
    validateVolumeConfig(type, content, config, name, this.parts.definition.volumeKeys.rules);
  }

  path(pool: PoolSpec, volume: VolumeRef): string {
    return volumePath(pool, volume);
  }

  async exists(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    await this.parts.pools.locate(pool, volume);
    return isDirectory(volumePath(pool, volume));
  }

  async list(pool: PoolSpec): Promise<VolumeRef[]> {
    await (await this.parts.pools.trees(pool)).findUnknown?.();
    return (await listVolumes(pool)).filter(({ diskName }) => !isReplicaName(diskName));
  }

  async inventory(pool: PoolSpec): Promise<VolumeRef[]> {
    return (await this.parts.pools.trees(pool)).inventory?.() ?? this.list(pool);
  }

  async activate(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await (await this.parts.pools.trees(pool)).activate?.(volumePath(pool, volume));
  }

  /** A disk has no buffers once it is closed. */
  async writeBack(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const { definition, backEnd } = this.parts;
    const path = volumePath(pool, volume);
    if (definition.remote && (await isMountPoint(path))) await writeBack(path, backEnd.requireWritable?.bind(backEnd, pool) ?? patience());
  }

  async revive(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const trees = await this.parts.pools.trees(pool);
    if ((await trees.isBroken?.(volume)) !== true) return;
    await this.endFileServers(pool, volume);
    await trees.reattach?.(volume);
  }

  async deactivate(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.endFileServers(pool, volume);
    await (await this.parts.pools.trees(pool)).deactivate?.(volumePath(pool, volume));
  }

  async surrender(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.endFileServers(pool, volume);
    await (await this.parts.pools.trees(pool)).surrender?.(volume);
  }

  async prepareHandover(pool: PoolSpec, volume: VolumeRef): Promise<Handover | undefined> {
    return (await this.parts.pools.trees(pool)).prepareHandover?.(volume);
  }

  async borrow(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await (await this.parts.pools.trees(pool)).borrow?.(volume);
  }

  async lend(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await (await this.parts.pools.trees(pool)).lend?.(volumePath(pool, volume));
  }

  create(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void> {
    return this.parts.staging.createVolume(pool, volume, signal, async (open, staged) => {
      const { trees } = open;
      await trees.make(staged, volume);
      await limitInAdvance(open, staged, volume);
      // Before the content, which may bring its own owner and mode.
      if (volume.type === 'custom') await closeVolume(staged, volume);
      if (fill === undefined) await makeEmptyContent(volume)(staged, await trees.disk(staged));
      else await this.parts.check.fill(pool, volume, staged, await trees.disk(staged), fill);
      await fitArrival(staged, volume, await trees.disk(staged));
    });
  }

  async copy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void> {
    const { pools, staging, check } = this.parts;
    const trees = await pools.trees(pool);
    const build = async (open: OpenPool, path: string): Promise<void> => {
      await trees.copy(source, path, signal, volume);
      await check.admit(pool, volume, path, 'pool');
      await limitTo(open, path, volume);
    };
    const isAtomic = source.pool.path === pool.path && (await trees.clonesAtomically?.(sourcePath(source))) === true;
    await staging.createVolume(pool, volume, signal, build, isAtomic);
  }

  copyWithBlankDisk(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void> {
    return this.parts.staging.createVolume(pool, volume, signal, async (open, path) => {
      const from = sourcePath(source);
      await open.trees.make(path, volume);
      await copyBesideDisk(from, path);
      await (await open.trees.disk(path)).renew(await diskBytesIn(from));
      await this.parts.check.admit(pool, volume, path, 'pool');
      await limitTo(open, path, volume);
    });
  }

  async prepare(pool: PoolSpec, volume: VolumeRef, ownerUid: number): Promise<void> {
    await this.activate(pool, volume);
    await checkLayout(volumePath(pool, volume), volume);
    await giveToInstance(volumePath(pool, volume), ownerUid);
  }

  async admit(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.activate(pool, volume);
    await this.parts.check.admit(pool, volume, volumePath(pool, volume), 'pool');
  }

  async setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
    const { trees, limits } = await this.parts.pools.open(pool);
    const path = volumePath(pool, volume);
    await trees.activate?.(path);
    const bytes = await fitContent(path, volume, await trees.disk(path));
    await limits?.limit(path, bytes, volume);
  }

  async update(pool: PoolSpec, volume: VolumeSpec, before: Config): Promise<void> {
    const { limits } = await this.parts.pools.open(pool);
    await this.parts.pools.locate(pool, volume);
    await limits?.configure?.(volumePath(pool, volume), volume, { ...volume, config: before });
  }

  async hasChildren(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<boolean> {
    const { backEnd, pools } = this.parts;
    if (backEnd.hasChildren === undefined) return false;
    await pools.open(pool);
    return backEnd.hasChildren(pool, sourcePath({ pool, from }));
  }

  async checkForeignObjects(pool: PoolSpec, target: VolumeRef | SnapshotRef, change: PlannedChange): Promise<void> {
    await checkChange(await this.parts.pools.treesWith(pool, target), pool, target, change);
  }

  async rename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    invariant(from.type === to.type, 'a volume keeps its type');
    const target = await freeVolumePath(pool, to);
    const trees = await this.parts.pools.treesWith(pool, from);
    await checkChange(trees, pool, from, { action: 'rename' });
    await this.endFileServers(pool, from);
    await Undo.run(async (undo) => {
      // A move can also fail after its rename, at the mount.
      undo.add('rename the volume back', async () => {
        if (await exists(target)) await this.finishRename(pool, to, from);
      });
      await trees.move(volumePath(pool, from), target);
      await moveIfNeeded(trees, snapshotsPath(pool, from), snapshotsPath(pool, to));
    });
  }

  async finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    const trees = await this.parts.pools.trees(pool);
    // If both exist, nothing was renamed, and `to` is a different volume.
    if ((await this.exists(pool, from)) && (await this.exists(pool, to))) return;
    await moveIfNeeded(trees, volumePath(pool, from), volumePath(pool, to));
    const [source, target] = [snapshotsPath(pool, from), snapshotsPath(pool, to)];
    if (trees.movesSnapshotsTogether === true || !(await exists(target))) return moveIfNeeded(trees, source, target);
    // Some of the snapshots were moved before the crash.
    for (const name of (await ifPresent(readdir(source))) ?? []) await trees.move(join(source, name), join(target, name));
    await removeIfEmpty(source);
  }

  async delete(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const trees = await this.parts.pools.treesWith(pool, volume);
    const snapshots = snapshotsPath(pool, volume);
    if (await isDirectory(snapshots)) {
      if ((await readdir(snapshots)).length > 0) throw conflict('Cannot remove a volume that has snapshots');
      await rmdir(snapshots);
    }
    await this.parts.files.end(volumePath(pool, volume));
    await this.parts.restores.abandon(pool, volume);
    await trees.discard(volumePath(pool, volume));
  }

  replace(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void> {
    return this.parts.restores.replace(pool, volume, source, signal);
  }

  empty(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal): Promise<void> {
    return this.parts.restores.empty(pool, volume, signal);
  }

  finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.parts.restores.finish(pool, volume);
  }

  undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.parts.restores.undo(pool, volume);
  }

  async openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex> {
    if ('snapshot' in from) await (await this.parts.pools.treesWith(pool, from)).reach(snapshotPath(pool, from));
    else await this.activate(pool, from);
    return this.parts.files.open(pool, from);
  }

  async usageBytes(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<number | undefined> {
    const { limits } = await this.parts.pools.open(pool);
    return limits?.exclusiveBytes(sourcePath({ pool, from }));
  }

  private async endFileServers(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    for (const path of [volumePath(pool, volume), snapshotsPath(pool, volume)]) await this.parts.files.end(path);
  }
}
