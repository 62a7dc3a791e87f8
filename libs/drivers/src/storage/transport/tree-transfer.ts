import { mkdir, readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault, notFound } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ContentCheck } from '../content-check.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../driver.js';
import type { TreeSnapshots } from '../tree-snapshots.js';
import type { Trees } from '../trees.js';
import {
  closeVolume,
  freeVolumePath,
  isDirectory,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  stagingPath,
  volumePath,
} from '../volume-layout.js';
import { DISK_FILE, type VolumeDisk } from '../../disk/disk-file.js';
import { fitContent } from '../volume-content.js';
import { receiveDisk, sendDisk } from './disk-transfer.js';
import { receiveByRsync, sendByRsync } from './rsync.js';
import type { ReceiveOrder, SendOrder } from './volume-transfer.js';

/** Called with a volume that is complete but for its name. */
export type Prepare = (staged: string) => Promise<void>;

/** Volumes of pools that keep trees, sent and received file by file, and disks in them as such. What is received gets its name when it is complete. */
export class TreeTransfer {
  constructor(
    private readonly sidecar: string,
    private readonly treesOf: (pool: PoolSpec) => Promise<Trees>,
    private readonly snapshots: TreeSnapshots,
    private readonly check: ContentCheck,
  ) {}

  /** Each snapshot as a whole: what it shares with the one before, rsync finds at the other end. */
  async send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    const trees = await this.treesOf(pool);
    for (const snapshot of order.snapshots) {
      const path = snapshotPath(pool, { ...from, snapshot });
      await trees.reach(path);
      await this.sendTree(path, from, pool, { ...order, isDiskLater: false });
    }
    const path = sourcePath({ pool, from });
    await trees.reach(path);
    if ('snapshot' in from || !trees.clonesAtOnce) return this.sendTree(path, from, pool, order);
    const still = stagingPath(pool, 'send');
    try {
      await trees.clone(path, still, order.signal);
      await this.sendTree(still, from, pool, order);
    } finally {
      await trees.discard(still);
    }
  }

  async receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder, prepare: Prepare): Promise<void> {
    const trees = await this.treesOf(pool);
    const target = order.refresh ? await presentVolume(pool, volume) : freeVolumePath(pool, volume);
    const [staged, built] = [stagingPath(pool, 'receive'), stagingPath(pool, 'received')];
    const arrived = new Map<string, string>();
    await mkdir(built, { mode: 0o700 });
    try {
      if (order.refresh) await trees.clone(target, staged, order.signal);
      else await trees.make(staged, volume);
      await prepare(staged);
      // Owner and mode come with files, not with a disk.
      if (order.type.method === 'disk' && !order.refresh) closeVolume(staged, volume);
      for (const [index, snapshot] of order.snapshots.entries()) {
        await this.receiveTree(pool, staged, volume, order, trees.disk(staged));
        const path = join(built, String(index));
        await trees.clone(staged, path, order.signal);
        arrived.set(snapshot, path);
      }
      for (let pass = 0; pass < (order.twice ? 2 : 1); pass++) await this.receiveTree(pool, staged, volume, order, trees.disk(staged));
      if (volume.type === 'virtual-machine') await fitContent(staged, volume, trees.disk(staged));
      await this.place(pool, volume, { trees, staged, arrived, refresh: order.refresh });
    } finally {
      await trees.discard(staged);
      for (const path of arrived.values()) await trees.discard(path);
      await rmdir(built);
    }
  }

  /** Gives names to what is complete: the volume's and those of its snapshots, or none of them. */
  async place(
    pool: PoolSpec,
    volume: VolumeSpec,
    made: { readonly trees: Trees; readonly staged: string; readonly arrived: ReadonlyMap<string, string>; readonly refresh: boolean },
  ): Promise<void> {
    const { trees, staged, arrived, refresh } = made;
    await Undo.run(async (undo) => {
      if (volume.type !== 'custom') closeVolume(staged, volume);
      if (refresh) {
        await this.snapshots.swap(pool, volume, staged);
        undo.add('restore the previous content', () => this.snapshots.undoRestore(pool, volume));
      } else {
        await trees.move(staged, freeVolumePath(pool, volume), volume);
        undo.add('remove the volume', () => trees.discard(volumePath(pool, volume)));
      }
      if (arrived.size === 0) return;
      const folder = snapshotsPath(pool, volume);
      await mkdir(folder, { recursive: true, mode: 0o700 });
      undo.add('remove the folder of the snapshots', () => removeIfEmpty(folder));
      for (const [snapshot, path] of arrived) {
        const target = snapshotPath(pool, { ...volume, snapshot });
        if (await isDirectory(target)) throw new Fault('conflict', 'A snapshot of that name is there already', { snapshot });
        await trees.move(path, target);
        undo.add('remove a snapshot', () => trees.discard(target));
        await trees.seal(target);
      }
    });
  }

  /** A custom volume is files or a disk; a virtual machine has files beside its disk, which go first. */
  private async sendTree(path: string, { type }: Pick<VolumeRef, 'type'>, pool: PoolSpec, order: SendOrder): Promise<void> {
    const isDisk = order.type.method === 'disk';
    if (!isDisk || type !== 'custom') await this.sendFiles(path, pool, order);
    if (isDisk) await sendDisk(path, order.channel, { ...order, isContentLater: order.isDiskLater });
  }

  private async sendFiles(path: string, pool: PoolSpec, order: SendOrder): Promise<void> {
    await sendByRsync(this.sidecar, path, order.channel, {
      features: order.type.features,
      bandwidthLimit: pool.config['rsync.bwlimit'] ?? '',
      allowVanished: order.allowInconsistent,
      without: order.type.method === 'disk' ? DISK_FILE : undefined,
      signal: order.signal,
      onProgress: order.onProgress,
    });
  }

  private async receiveTree(pool: PoolSpec, path: string, volume: VolumeSpec, order: ReceiveOrder, disk: VolumeDisk): Promise<void> {
    const isDisk = order.type.method === 'disk';
    if (!isDisk || volume.type !== 'custom') await this.receiveFiles(pool, path, volume, order);
    if (isDisk) await receiveDisk(disk, order.channel, { ...order, bytesMax: order.diskBytesMax });
  }

  private async receiveFiles(pool: PoolSpec, path: string, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    await receiveByRsync(this.sidecar, path, order.channel, {
      features: order.type.features,
      signal: order.signal,
      onProgress: order.onProgress,
    });
    await this.check.admit(pool, volume, path, 'outside');
  }
}

export async function presentVolume(pool: PoolSpec, volume: VolumeRef): Promise<string> {
  const path = volumePath(pool, volume);
  if (!(await isDirectory(path))) throw notFound('The volume to refresh is not there');
  return path;
}

async function removeIfEmpty(folder: string): Promise<void> {
  if ((await readdir(folder)).length === 0) await rmdir(folder);
}
