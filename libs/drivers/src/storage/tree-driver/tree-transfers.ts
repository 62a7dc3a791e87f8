import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { DISK_FILE } from '../../disk/disk-file.js';
import type { CopySource, PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import type { ReplicationOrder, Transfers } from '../contract/transfers.js';
import { requireNoChildren, type Volumes } from '../contract/volumes.js';
import { fitArrival } from '../layout/volume-content.js';
import {
  closeVolume,
  freeVolumePath,
  isDirectory,
  presentVolume,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  volumePath,
} from '../layout/volume-layout.js';
import { cloneBriefly } from '../trees/trees.js';
import { receiveDisk, sendDisk } from '../transport/disk-transfer.js';
import { refuseHiddenChanges } from '../transport/hidden-changes.js';
import { receiveByRsync, sendByRsync } from '../transport/rsync.js';
import {
  comparesChecksums,
  comparisonIn,
  WITH_CHECKSUMS,
  type ReceiveOrder,
  rsyncType,
  type SendOrder,
  type TransferType,
} from '../transport/volume-transfer.js';
import { limitInAdvance, limitTo } from '../trees/back-end.js';
import type { Trees } from '../trees/trees.js';
import type { NativeStreams, TreeParts } from './tree-parts.js';
import { removeIfEmpty } from '../trees/tree-paths.js';
import { listDoubtedFiles } from '../transport/doubted-files.js';
import { syncFileSystem } from '../trees/durable.js';
import { mkdir, rmdir } from '../../host/lanes/files.js';
import { discardStaged } from '../trees/discard-staged.js';

/** Transfers volumes in the back end's stream format if both sides agreed on it. Otherwise files go by rsync, and disks as bytes. */
export class TreeTransfers implements Transfers {
  readonly replicate: Transfers['replicate'];

  constructor(
    private readonly parts: Pick<TreeParts, 'pools' | 'staging' | 'restores' | 'check' | 'sidecar'>,
    private readonly volumes: Pick<Volumes, 'activate' | 'hasChildren'>,
    private readonly streams: NativeStreams | undefined,
  ) {
    this.replicate = streams?.replicate?.bind(streams) ?? this.cloneWithSnapshots.bind(this);
  }

  private async cloneWithSnapshots(pool: PoolSpec, volume: VolumeSpec, source: CopySource, order: ReplicationOrder): Promise<boolean> {
    const { pools, staging, check } = this.parts;
    const { snapshots, refresh, signal } = order;
    if (refresh || snapshots.length === 0 || source.pool.path !== pool.path || 'snapshot' in source.from) return false;
    const trees = await pools.trees(pool);
    if (trees.cloneWithSnapshots === undefined) return false;
    await staging.createVolume(pool, volume, signal, async (open, path) => {
      await trees.cloneWithSnapshots?.(sourcePath(source), path, snapshots, signal);
      await check.admit(pool, volume, path, 'pool');
      await limitTo(open, path, volume);
    });
    await trees.showSnapshots?.(volume, snapshots);
    return true;
  }

  types(pool: PoolSpec): readonly TransferType[] {
    return this.streams === undefined ? [rsyncType(pool)] : [this.streams.type, rsyncType(pool)];
  }

  async canStreamSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return (await this.streams?.canStreamSnapshots?.(pool, volume)) ?? true;
  }

  /** Without streams each snapshot is sent whole; the receiving rsync skips what the previous one already brought. */
  async send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    if (this.streams?.type.method === order.type.method) return this.streams.send(pool, from, order);
    await requireNoChildren({ driver: { volumes: this.volumes }, spec: pool }, from);
    if (!('snapshot' in from)) await this.volumes.activate(pool, from);
    const trees = await this.parts.pools.treesWith(pool, from);
    const snapshots = order.snapshots.map((snapshot) => snapshotPath(pool, { ...from, snapshot }));
    const sendPass = async (path: string, pass: number): Promise<void> => {
      const earlier = snapshots[pass - 1];
      if (earlier !== undefined && order.type.method === 'rsync' && !order.type.features.includes(WITH_CHECKSUMS))
        await refuseHiddenChanges(this.parts.sidecar, earlier, path, order.signal);
      await this.sendTree(path, from, pool, pass < snapshots.length ? { ...order, isDiskLater: false } : order, pass);
    };
    for (const [pass, path] of snapshots.entries()) {
      await trees.reach(path);
      await sendPass(path, pass);
    }
    if (order.captured !== undefined) return sendPass(order.captured, snapshots.length);
    const path = sourcePath({ pool, from });
    await trees.reach(path);
    // After a flush, the next write through a memory mapping changes the times of its file again.
    if (order.ofTwo?.isLast === false) await syncFileSystem(path);
    if ('snapshot' in from || !trees.clonesAtOnce) return sendPass(path, snapshots.length);
    const still = this.parts.pools.stagingPath(pool, 'send');
    try {
      await cloneBriefly(trees, path, still, order.signal);
      await sendPass(still, snapshots.length);
    } finally {
      await discardStaged(trees, still, this.parts.pools.onProblem);
    }
  }

  async receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    if (this.streams?.type.method === order.type.method) return this.streams.receive(pool, volume, order);
    const open = await this.parts.pools.open(pool);
    const { trees } = open;
    await this.parts.pools.locate(pool, volume);
    const target = order.refresh ? await presentVolume(pool, volume) : await freeVolumePath(pool, volume);
    const [staged, built] = [this.parts.pools.stagingPath(pool, 'receive'), this.parts.pools.stagingPath(pool, 'received')];
    const arrived = new Map<string, string>();
    await mkdir(built, { mode: 0o700 });
    const removeStaged = async (): Promise<void> => {
      for (const path of [staged, ...arrived.values()]) await discardStaged(trees, path, this.parts.pools.onProblem);
      await rmdir(built);
    };
    await Undo.run(async (undo) => {
      undo.add('remove the received content', removeStaged);
      if (order.refresh) await trees.clone(target, staged, order.signal);
      else await trees.make(staged, volume);
      await limitInAdvance(open, staged, volume);
      // Owner and mode come with files, not with a disk.
      if (order.type.method === 'disk' && !order.refresh) await closeVolume(staged, volume);
      const receive = async (pass: number): Promise<void> => {
        const isDisk = order.type.method === 'disk';
        if (!isDisk || volume.type !== 'custom') await this.receiveFiles(pool, staged, volume, order, pass);
        if (isDisk) await receiveDisk(await trees.disk(staged), order.channel, { ...order, bytesMax: order.diskBytesMax });
      };
      for (const [index, snapshot] of order.snapshots.entries()) {
        await receive(index);
        const path = join(built, String(index));
        await trees.clone(staged, path, order.signal);
        arrived.set(snapshot, path);
      }
      for (let pass = 0; pass < (order.twice ? 2 : 1); pass++) await receive(order.snapshots.length + pass);
      if (volume.type === 'virtual-machine') await fitArrival(staged, volume, await trees.disk(staged));
      await this.place(pool, volume, { trees, staged, arrived, refresh: order.refresh });
    });
    await removeStaged();
  }

  /** Moves the received volume and all its snapshots to their final paths, or none of them. */
  private async place(
    pool: PoolSpec,
    volume: VolumeSpec,
    made: { readonly trees: Trees; readonly staged: string; readonly arrived: ReadonlyMap<string, string>; readonly refresh: boolean },
  ): Promise<void> {
    const { trees, staged, arrived, refresh } = made;
    await Undo.run(async (undo) => {
      if (volume.type !== 'custom') await closeVolume(staged, volume);
      if (refresh) {
        await this.parts.restores.swap(pool, volume, staged);
        undo.add('restore the previous content', () => this.parts.restores.undo(pool, volume));
      } else {
        await trees.move(staged, await freeVolumePath(pool, volume), volume);
        undo.add('remove the volume', () => trees.discard(volumePath(pool, volume)));
      }
      if (arrived.size === 0) return;
      const folder = snapshotsPath(pool, volume);
      await mkdir(folder, { recursive: true, mode: 0o700 });
      undo.add('remove the snapshot directory', () => removeIfEmpty(folder));
      for (const [snapshot, path] of arrived) {
        const target = snapshotPath(pool, { ...volume, snapshot });
        if (await isDirectory(target))
          throw new Fault('conflict', 'A snapshot with that name already exists', { snapshot, ...coded('name-taken') });
        await trees.move(path, target);
        undo.add('remove a snapshot', () => trees.discard(target));
        await trees.seal(target);
      }
    });
  }

  /** A custom volume is files or a disk; a VM has files beside its disk, which are sent first. */
  private async sendTree(path: string, { type }: Pick<VolumeRef, 'type'>, pool: PoolSpec, order: SendOrder, pass: number): Promise<void> {
    const isDisk = order.type.method === 'disk';
    if (!isDisk || type !== 'custom') await this.sendFiles(path, pool, order, pass);
    if (isDisk) await sendDisk(path, order.channel, { ...order, isContentLater: order.isDiskLater });
  }

  private async sendFiles(path: string, pool: PoolSpec, order: SendOrder, pass: number): Promise<void> {
    const { sidecar } = this.parts;
    const { ofTwo, allowInconsistent, channel, signal } = order;
    const options = {
      features: order.type.features,
      bandwidthLimit: pool.config['rsync.bwlimit'] ?? '',
      allowVanished: allowInconsistent || ofTwo?.isLast === false,
      without: order.type.method === 'disk' ? DISK_FILE : undefined,
      signal,
      onProgress: order.onProgress,
    };
    await sendByRsync(sidecar, path, channel, { ...options, byChecksum: comparesChecksums(order, pass) });
    if (!ofTwo?.isLast || !options.features.includes(WITH_CHECKSUMS)) return;
    // The guest is frozen, so only the files that may have changed since the first pass are read.
    const doubts = { signal, isLive: allowInconsistent, doubtedFromMs: ofTwo.sinceMs, hasFixedTop: true };
    await sendByRsync(sidecar, path, channel, {
      ...options,
      byChecksum: true,
      writeList: (to) => listDoubtedFiles(sidecar, path, () => to, doubts),
    });
  }

  private async receiveFiles(pool: PoolSpec, path: string, volume: VolumeSpec, order: ReceiveOrder, pass: number): Promise<void> {
    const options = {
      // The instance runs. For the last pass the sender freezes it, unless the user allows an inconsistent copy.
      allowVanished: order.twice,
      features: order.type.features,
      signal: order.signal,
      onProgress: order.onProgress,
    };
    await receiveByRsync(this.parts.sidecar, path, order.channel, { ...options, ...comparisonIn(order, pass) });
    if (pass > order.snapshots.length && options.features.includes(WITH_CHECKSUMS))
      await receiveByRsync(this.parts.sidecar, path, order.channel, { ...options, isOfList: true, byChecksum: true });
    await this.parts.check.admit(pool, volume, path, 'outside');
  }
}
