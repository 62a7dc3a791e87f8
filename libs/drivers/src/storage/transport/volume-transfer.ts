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

/** What an rsync of ours can; `compress` unless the pool forbids it. */
export function rsyncType(pool: { readonly config: Readonly<Record<string, string>> }): TransferType {
  const isOff = ['false', '0', 'no', 'off'].includes((pool.config['rsync.compression'] ?? '').toLowerCase());
  return { method: 'rsync', features: isOff ? ['xattrs', 'delete', 'bidirectional'] : ['xattrs', 'delete', 'compress', 'bidirectional'] };
}
