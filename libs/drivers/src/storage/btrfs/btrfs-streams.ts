import type { OptimizedBackups } from '../contract/backups.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { freeVolumePath } from '../layout/volume-layout.js';
import type { ReceiveOrder, SendOrder } from '../transport/volume-transfer.js';
import type { NativeStreams, TreeParts } from '../tree-driver/tree-parts.js';
import { limitTo } from '../trees/back-end.js';
import { type Receiver, receiveStreams, sendStreams } from './backup-streams.js';
import { BtrfsReplicas } from './btrfs-replicas.js';
import { receiveStreamsOver, sendStreamsOver, STREAMS } from './migration-streams.js';

/** Migration and optimized backups by `btrfs send` and `btrfs receive`. */
export class BtrfsStreams implements NativeStreams {
  readonly type = STREAMS;
  readonly replicas = new BtrfsReplicas();
  readonly backups: OptimizedBackups = {
    hasHeader: true,
    send: async (pool, volume, request) => {
      await this.parts.pools.open(pool);
      return sendStreams(pool, volume, request);
    },
    receive: async (pool, volume, request) => {
      const receiver = await this.receiver(pool, volume);
      await freeVolumePath(pool, volume);
      await receiveStreams(pool, volume, request, receiver);
    },
  };

  constructor(private readonly parts: TreeParts) {}

  async send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    await this.parts.pools.open(pool);
    await sendStreamsOver(pool, from, order);
  }

  async receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    await receiveStreamsOver(pool, volume, order, await this.receiver(pool, volume));
  }

  private async receiver(pool: PoolSpec, volume: VolumeSpec): Promise<Receiver> {
    const { pools, sidecar, check } = this.parts;
    const open = await pools.open(pool);
    return { sidecar, check, prepare: (staged) => limitTo(open, staged, volume) };
  }
}
