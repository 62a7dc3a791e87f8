import { DISK_FILE, diskBytesIn, requireDisk } from '@incus/drivers/disk/disk-file.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { withStillDisk } from '@incus/drivers/disk/still-disk.js';
import { sendBlocks } from '@incus/drivers/storage/transport/block-sync.js';
import type { Base } from './protocol.js';
import type { ReplicaLink } from './replica-link.js';
import type { VolumeTrees } from './volume-trees.js';

/** Fills one tree at the receiver: the new state of a volume, or one of its snapshots. */
export class TreeSender {
  private constructor(
    private readonly link: ReplicaLink,
    private readonly trees: VolumeTrees,
    private readonly part: { readonly volume: number; readonly snapshot?: number | undefined },
    private readonly base: Base,
  ) {}

  /** Makes the receiver create the tree. @param directory Has a disk of the size that the tree needs, if the volume has one. */
  static async prepare(link: ReplicaLink, trees: VolumeTrees, directory: string, snapshot?: number): Promise<TreeSender> {
    const part = { volume: trees.volume.id, snapshot };
    const { base = 'none' } = await link.ask({
      do: 'prepare',
      ...part,
      diskBytes: trees.hasDisk ? await diskBytesIn(directory) : undefined,
    });
    return new TreeSender(link, trees, part, base);
  }

  /** Sends a directory that nothing writes to, with its disk. */
  static async sendStill(link: ReplicaLink, trees: VolumeTrees, directory: string, snapshot?: number): Promise<void> {
    const sender = await TreeSender.prepare(link, trees, directory, snapshot);
    if (trees.hasFiles) await sender.files(directory, { isLive: false, settledMs: undefined });
    if (trees.hasDisk) await withStillDisk(await requireDisk(directory), (disk) => sender.disk(disk));
  }

  /** @param how `settledMs`: every change before this time shows in the times of the files. Undefined: as for the last pass. */
  async files(directory: string, how: { readonly isLive: boolean; readonly settledMs: number | undefined }): Promise<void> {
    const { replicas, pool, hasDisk, live } = this.trees;
    const [replacedAtMs, hasFixedTop] = [await replicas.replacedAtMs(pool, live), live.type === 'container'];
    await this.link.send({ do: 'files', ...this.part, ...how, replacedAtMs }, (order, { doubtedFromMs, byChecksum }) =>
      replicas.sendFiles(pool, directory, hasDisk ? DISK_FILE : undefined, {
        ...order,
        isLive: how.isLive,
        doubtedFromMs,
        byChecksum,
        hasFixedTop,
      }),
    );
  }

  /** @param disk Its changes are those since the receiver's mark. */
  disk(disk: DiskView): Promise<void> {
    const mode = this.base === 'none' ? 'data' : this.base === 'mark' && disk.changed !== undefined ? 'changed' : 'compare';
    return this.link.send({ do: 'disk', ...this.part, bytes: disk.bytes, mode }, (order) => sendBlocks(disk, { ...order, mode }));
  }
}
