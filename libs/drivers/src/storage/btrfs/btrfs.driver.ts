import { runIfInstalled } from '../programs.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../driver.js';
import { limitTo, type MountedTrees, TreeDriver, type TreeDriverOptions } from '../tree.driver.js';
import { TreeCopier } from '../tree-copy.js';
import type { ReceiveOrder, SendOrder, TransferType } from '../transport/volume-transfer.js';
import { freeVolumePath } from '../volume-layout.js';
import type { ReceiveRequest, SendRequest, StreamFile, StreamingVolumes } from '../volume-streams.js';
import { type Receiver, receiveStreams, sendStreams } from './backup-streams.js';
import { BtrfsBackEnd } from './btrfs-back-end.js';
import { receiveStreamsOver, sendStreamsOver, STREAMS } from './migration-streams.js';

/**
 * Pools on btrfs. A volume is a subvolume, a snapshot a read-only one, an image is unpacked once into a read-only one that
 * instances are snapshots of; so copies cost the same whatever they hold, and travel as send streams.
 */
export class BtrfsDriver extends TreeDriver implements StreamingVolumes {
  /** @param version Of the tools. */
  constructor(version: string, options: TreeDriverOptions) {
    super(new BtrfsBackEnd(version, new TreeCopier(options.copier)), options);
  }

  /** Undefined on a machine without the tools. */
  static async probe(options: TreeDriverOptions): Promise<BtrfsDriver | undefined> {
    const answer = await runIfInstalled(['btrfs', 'version'], options.onProblem);
    const version = /^btrfs-progs v(\S+)/m.exec(answer?.stdout ?? '')?.[1];
    return version === undefined ? undefined : new BtrfsDriver(version, options);
  }

  async sendVolume(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]> {
    await this.open(pool);
    return sendStreams(pool, volume, request);
  }

  async receiveVolume(pool: PoolSpec, volume: VolumeSpec, request: ReceiveRequest): Promise<void> {
    const open = await this.open(pool);
    freeVolumePath(pool, volume);
    await receiveStreams(pool, volume, request, this.receiver(open, volume));
  }

  override transferTypes(pool: PoolSpec): readonly TransferType[] {
    return [STREAMS, ...super.transferTypes(pool)];
  }

  override async sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    if (order.type.method !== STREAMS.method) return super.sendOver(pool, from, order);
    await this.open(pool);
    await sendStreamsOver(pool, from, order);
  }

  override async receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    if (order.type.method !== STREAMS.method) return super.receiveOver(pool, volume, order);
    const open = await this.open(pool);
    await receiveStreamsOver(pool, volume, order, this.receiver(open, volume));
  }

  private receiver(open: MountedTrees, volume: VolumeSpec): Receiver {
    return { sidecar: this.options.sidecar, check: this.check, prepare: (staged) => limitTo(open, staged, volume) };
  }
}
