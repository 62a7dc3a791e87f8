import { isStream, type ReceiveOrder, type SendOrder, type TransferType } from '../transport/volume-transfer.js';
import type { CopySource, PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from './specs.js';

export interface ReplicationOrder {
  /** Oldest first. */
  readonly snapshots: readonly string[];
  /** The volume exists. Its former content waits for `Volumes.finishRestore` or `Volumes.undoRestore`. */
  readonly refresh: boolean;
  readonly signal: AbortSignal;
}

/** Sends volumes with their snapshots to other pools, on any server, and receives them. */
export interface Transfers {
  /** Best first. */
  types(pool: PoolSpec): readonly TransferType[];
  send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void>;
  /**
   * Creates the whole volume with its snapshots, or nothing, whatever the sender does.
   * @throws Fault `conflict` when the volume exists, `invalid` for invalid content
   */
  receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void>;
  /** Whether the volume's snapshots can be sent or extended in the driver's own format. */
  canStreamSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<boolean>;
  /**
   * Copies or refreshes a volume with its snapshots from a pool on this server, as {@link receive} does.
   * @returns false when the driver has no faster way than copying them one by one; nothing was done.
   */
  replicate?(pool: PoolSpec, volume: VolumeSpec, source: CopySource, order: ReplicationOrder): Promise<boolean>;
}

export interface TransferScope {
  /** This side has the volume and is refreshed. */
  readonly refresh: boolean;
  /** The source has snapshots, and they are part of the transfer. */
  readonly withSnapshots: boolean;
}

/** Leaves out the stream formats that cannot do this transfer. A refresh without snapshots has no base for an incremental stream. */
export async function suitableTypes(
  { driver, spec }: { readonly driver: { readonly transfers: Transfers }; readonly spec: PoolSpec },
  volume: VolumeRef,
  types: readonly TransferType[],
  { refresh, withSnapshots }: TransferScope,
): Promise<readonly TransferType[]> {
  const canStream = withSnapshots ? await driver.transfers.canStreamSnapshots(spec, volume) : !refresh;
  return types.filter(({ method }) => !isStream(method) || (canStream && (!refresh || method === 'zfs')));
}
