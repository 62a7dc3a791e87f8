import type { PoolSpec, SnapshotRef, StorageDriver, VolumeRef, VolumeSpec } from '../driver.js';
import type { Channel } from './channel.js';

/**
 * How volumes travel: file by file or, when they are disks, byte by byte, which every kind of pool can; or as the streams of
 * pools of one kind.
 */
export type TransferMethod = 'rsync' | 'disk' | 'btrfs' | 'zfs';

export const isStream = (method: TransferMethod): method is 'btrfs' | 'zfs' => method === 'btrfs' || method === 'zfs';

export interface TransferType {
  readonly method: TransferMethod;
  /** The contract's names for what the method can do beyond its first version. */
  readonly features: readonly string[];
}

/** Of disks: what is empty in them is not sent. Only our own servers know this feature. */
export const WITH_HOLES = 'holes';

/** How a pool sends disks that sends files by rsync. */
export const diskType = ({ features }: TransferType): TransferType => ({ method: 'disk', features: [...features, WITH_HOLES] });

interface TransferOrder {
  readonly channel: Channel;
  /** As both sides agreed. */
  readonly type: TransferType;
  /** The volume's snapshots that go along, oldest first. */
  readonly snapshots: readonly string[];
  readonly signal: AbortSignal;
  /** Bytes of the step that is under way. */
  readonly onProgress: (bytes: number) => void;
}

export interface SendOrder extends TransferOrder {
  /** The receiver has the volume as it once was. */
  readonly refresh: boolean;
  /** No snapshots were offered, so a refresh sends none. */
  readonly volumeOnly?: boolean;
  /** Files may change and vanish meanwhile. */
  readonly allowInconsistent: boolean;
  /** Of the volume's own disk only the size is sent: its instance runs, and sends the content itself. */
  readonly isDiskLater?: boolean;
}

export interface ReceiveOrder extends TransferOrder {
  /**
   * The volume is there and becomes what is sent. Its former content is kept until `finishRestore` drops it or `undoRestore`
   * brings it back, as with snapshots that are restored.
   */
  readonly refresh: boolean;
  /** What a disk and its snapshots hold at most; undefined: nobody knows. */
  readonly diskBytesMax?: number | undefined;
  /** The volume comes twice: its instance ran the first time. Only with rsync. */
  readonly twice: boolean;
}

/** Optional ability: volumes go to other pools over a connection, wherever those are. */
export interface TransferableVolumes {
  /** Best first. */
  transferTypes(pool: PoolSpec): readonly TransferType[];
  sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void>;
  /**
   * Makes the volume and its snapshots, whole or not at all, whatever the sender does.
   * @throws Fault `conflict` when there is one already, `invalid` for what is no volume
   */
  receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void>;
}

export const isTransferable = (driver: StorageDriver): driver is StorageDriver & TransferableVolumes => 'sendOver' in driver;

export interface TransferScope {
  /** This side has the volume and is refreshed. */
  readonly refresh: boolean;
  /** The source has snapshots, and they are part of the transfer. */
  readonly withSnapshots: boolean;
}

/** Leaves out the streams that cannot do this transfer. A refresh without snapshots has no base for a difference. */
export async function suitableTypes(
  { driver, spec }: { readonly driver: StorageDriver; readonly spec: PoolSpec },
  volume: VolumeRef,
  types: readonly TransferType[],
  { refresh, withSnapshots }: TransferScope,
): Promise<readonly TransferType[]> {
  const canStream = withSnapshots ? ((await driver.canStreamSnapshots?.(spec, volume)) ?? true) : !refresh;
  return types.filter(({ method }) => !isStream(method) || (canStream && (!refresh || method === 'zfs')));
}

/** What an rsync of ours can; `compress` unless the pool forbids it. */
export function rsyncType(pool: PoolSpec): TransferType {
  const isOff = ['false', '0', 'no', 'off'].includes((pool.config['rsync.compression'] ?? '').toLowerCase());
  return { method: 'rsync', features: isOff ? ['xattrs', 'delete', 'bidirectional'] : ['xattrs', 'delete', 'compress', 'bidirectional'] };
}
