import { Inject, Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { Undo } from '@incus/base/undo.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { diskBytesIn } from '@incus/drivers/disk/disk-file.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { type ReceiveOrder, type SendOrder, type TransferType, diskType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { type TransferScope, suitableTypes } from '@incus/drivers/storage/contract/transfers.js';
import { knownConfig } from '../core/known-config.js';
import { InstanceLinks } from './instance-links.js';
import type { InstanceVolumeTransfers } from './instance-volume-transfers.port.js';
import { type InstanceVolume, InstanceVolumes } from './instance-volumes.port.js';
import { limitsOf } from './instance-volumes.service.js';
import { activePath, syncNewData } from '../core/usable-pool.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { DependentMoves } from '../dependents/dependent-moves.js';

const refOf = (volume: InstanceVolume): VolumeRef => ({ type: volume.type, diskName: volume.key });

/** Sends and receives the volumes of instances. */
@Injectable()
export class InstanceVolumeTransfersService implements InstanceVolumeTransfers {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceLinks) private readonly links: InstanceLinks,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(DependentMoves) readonly dependents: DependentMoves,
  ) {}

  types({ pool, type }: Pick<InstanceVolume, 'pool' | 'type'>): readonly TransferType[] {
    const { driver, spec } = this.mounts.usable(pool);
    const types = driver.transfers.types(spec);
    if (INSTANCE_TYPES[type].volumeContent === 'filesystem') return types;
    return types.map((one) => (one.method === 'rsync' ? diskType(one) : one));
  }

  typesFor(volume: InstanceVolume, scope: TransferScope): Promise<readonly TransferType[]> {
    return suitableTypes(this.mounts.usable(volume.pool), refOf(volume), this.types(volume), scope);
  }

  async diskBytes(volume: InstanceVolume, snapshot: string | undefined): Promise<number> {
    if (INSTANCE_TYPES[volume.type].volumeContent === 'filesystem') return 0;
    const ref = refOf(volume);
    return diskBytesIn(await activePath(this.mounts.usable(volume.pool), snapshot === undefined ? ref : { ...ref, snapshot }));
  }

  known(volume: InstanceVolume, config: ConfigMap): Record<string, string> {
    return knownConfig(this.mounts.usable(volume.pool).driver, volume, config);
  }

  flush({ pool }: InstanceVolume): Promise<void> {
    return syncNewData(this.mounts.usable(pool));
  }

  exists(volume: InstanceVolume): Promise<boolean> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return driver.volumes.exists(spec, refOf(volume));
  }

  async send(volume: InstanceVolume, snapshot: string | undefined, order: SendOrder): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const ref = refOf(volume);
    await driver.transfers.send(spec, snapshot === undefined ? ref : { ...ref, snapshot }, order);
  }

  async receive(volume: InstanceVolume, order: ReceiveOrder, ownerUid: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const ref = refOf(volume);
    await driver.transfers.receive(spec, { ...ref, config: limitsOf(volume, spec), privileged: ownerUid === 0 }, order);
    await Undo.run(async (undo) => {
      if (order.refresh) undo.add('restore the previous content', () => driver.volumes.undoRestore(spec, ref));
      else undo.add('remove the volume', () => this.volumes.remove(volume));
      await driver.volumes.prepare(spec, ref, ownerUid);
      // The source of a move is deleted next.
      if (!order.refresh) await this.flush(volume);
      await this.links.link(volume, driver.volumes.path(spec, ref));
      await this.links.followSnapshots(volume, driver.snapshots.directory(spec, ref));
    });
  }
}
