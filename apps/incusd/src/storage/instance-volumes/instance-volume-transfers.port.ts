import type { ReceiveOrder, SendOrder, TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import type { TransferScope } from '@incus/drivers/storage/contract/transfers.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { port } from '../../core/port.js';
import type { InstanceVolume } from './instance-volumes.port.js';
import type { DependentMoves } from '../dependents/dependent-moves.js';

/** What the migration of instances needs from storage pools. Implemented by the storage feature. */
export interface InstanceVolumeTransfers {
  readonly dependents: Pick<DependentMoves, 'run'>;
  /** Best first. @throws Fault as `InstanceVolumes.checkPool` */
  types(volume: Pick<InstanceVolume, 'pool' | 'type'>): readonly TransferType[];
  /** Those of {@link types} that can do one transfer. */
  typesFor(volume: InstanceVolume, scope: TransferScope): Promise<readonly TransferType[]>;
  /** The size of a VM's disk, which the target allocates; 0 for containers. */
  diskBytes(volume: InstanceVolume, snapshot: string | undefined): Promise<number>;
  /** The keys that the pool's driver accepts. The others may come from a different driver. */
  known(volume: InstanceVolume, config: ConfigMap): Record<string, string>;
  /** See `Pools.sync`. */
  flush(volume: InstanceVolume): Promise<void>;
  exists(volume: InstanceVolume): Promise<boolean>;
  /** @param snapshot Undefined: the volume itself. */
  send(volume: InstanceVolume, snapshot: string | undefined, order: SendOrder): Promise<void>;
  /** Volume, snapshots and links. Undoes itself on failure. */
  receive(volume: InstanceVolume, order: ReceiveOrder, ownerUid: number): Promise<void>;
}
export const InstanceVolumeTransfers = port('InstanceVolumeTransfers');
