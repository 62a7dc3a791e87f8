import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { findReplica, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ReplicaOrder } from '@incus/drivers/storage/contract/replicas.js';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { planOn } from '../core/own-plan.js';
import type { Greeting } from '../core/protocol.js';
import { VolumeTrees } from '../core/volume-trees.js';
import { serveCommands } from './commands.js';
import { RescuedSnapshots } from './rescued-snapshots.js';
import { VolumeReceiver } from './volume-receiver.js';

/** Receives the volumes of a member that was lost and is back. */
@Injectable()
export class RescueReception {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(RescuedSnapshots) private readonly snapshots: RescuedSnapshots,
  ) {}

  /** Must be called while holding the lock of this member's own row. */
  async receive(own: ReplicaRecord, { instance: id, sender, mark, volumes: ids }: Greeting, order: ReplicaOrder): Promise<void> {
    const { instance } = this.store.readNow((view) => planOn(view, id, own.nodeId));
    const diverged = this.store.readNow((view) => findReplica(view, id, sender));
    if (diverged?.state !== 'diverged') throw conflict('The data of the member has been saved already');
    const receivers = new Map<number, VolumeReceiver>();
    const all: VolumeTrees[] = [];
    for (const volume of ids.map((one) => this.ownVolume(one, own.nodeId))) {
      const trees = new VolumeTrees(this.mounts.usable(volume.pool), own.key, volume);
      const held = { mark: diverged.mark, settledMs: undefined };
      receivers.set(volume.id, new VolumeReceiver({ trees, spec: trees.specOf(volume, instance), mark, held, order, spares: undefined }));
      all.push(trees);
    }
    await sendDocument(order.channel, {});
    await serveCommands(order.channel, receivers);
    for (const receiver of receivers.values()) await receiver.finish();
    await this.snapshots.keep({ instance, diverged, mark, volumes: all });
  }

  private ownVolume(id: number, nodeId: number): StorageVolumeRecord {
    const volume = this.store.readNow((view) => findVolumeById(view, id));
    if (volume?.nodeId !== nodeId) throw conflict('The volumes of the instance were changed during the transfer');
    return volume;
  }
}
