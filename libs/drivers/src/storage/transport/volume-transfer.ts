import type { Channel } from './channel.js';

/**
 * How volumes travel: file by file or, when they are disks, byte by byte, which every kind of pool can; or as the streams of
 * pools of one kind.
 */
export type TransferMethod = 'rsync' | 'disk' | 'btrfs' | 'zfs';

export const isStream = (method: TransferMethod): method is 'btrfs' | 'zfs' => method === 'btrfs' || method === 'zfs';

export interface TransferType {
  readonly method: TransferMethod;
  /** Incus' names for what the method can do beyond its first version. */
  readonly features: readonly string[];
}

/** A feature of disk transfers: holes are not sent. Only our own servers have it. */
export const WITH_HOLES = 'holes';

/** A feature of rsync transfers: files are compared by checksum, in a second pass those that may have changed. Only our own servers have it. */
export const WITH_CHECKSUMS = 'checksums';

/** The transfer type for disks that corresponds to an rsync type. */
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
  /** The receiver has an earlier state of the volume. */
  readonly refresh: boolean;
  /** No snapshots were offered, so a refresh sends none. */
  readonly volumeOnly?: boolean;
  /** Files may change and vanish during the transfer. */
  readonly allowInconsistent: boolean;
  /** The directory of a capture, which is sent in place of the volume. Only for a pool that has `captureByCopy`. */
  readonly captured?: string | undefined;
  /** Of the volume's own disk only the size is sent: its instance runs, and sends the content itself. */
  readonly isDiskLater?: boolean;
  /** The volume is sent twice, because its instance runs. `sinceMs` is a time before the first pass. */
  readonly ofTwo?: { readonly isLast: boolean; readonly sinceMs: number } | undefined;
}

export interface ReceiveOrder extends TransferOrder {
  /**
   * The volume is there and becomes what is sent. Its former content is kept until `finishRestore` drops it or `undoRestore`
   * brings it back, as with snapshots that are restored.
   */
  readonly refresh: boolean;
  /** The maximum size of the disk and of each snapshot. Undefined: unknown. */
  readonly diskBytesMax?: number | undefined;
  /** The volume comes twice: its instance ran the first time. Only with rsync. */
  readonly twice: boolean;
}

/** The rsync features that we offer. `rsync.compression` can turn `compress` off. */
export function rsyncType(pool: { readonly config: Readonly<Record<string, string>> }): TransferType {
  const isOff = ['false', '0', 'no', 'off'].includes((pool.config['rsync.compression'] ?? '').toLowerCase());
  return { method: 'rsync', features: ['xattrs', 'delete', ...(isOff ? [] : ['compress']), 'bidirectional', WITH_CHECKSUMS] };
}

/**
 * Equal size and modification time do not prove that two files are equal. Both ends must decide alike.
 * @param pass Counts the snapshots from 0, and then the passes of the volume.
 */
export function comparesChecksums({ refresh, snapshots, type }: SendOrder | ReceiveOrder, pass: number): boolean {
  const hasEarlierFiles = refresh || pass > 0;
  // A frozen guest waits for the volume's second pass.
  return hasEarlierFiles && pass <= snapshots.length && type.features.includes(WITH_CHECKSUMS);
}

/** How the receiver finds the files that differ. A sender without checksums is asked for the delta of every file, which writes them all again. */
export function comparisonIn(order: ReceiveOrder, pass: number): { readonly byChecksum: boolean; readonly ignoresTimes: boolean } {
  const ignoresTimes = (order.refresh || pass > 0) && !order.type.features.includes(WITH_CHECKSUMS);
  return { byChecksum: comparesChecksums(order, pass), ignoresTimes };
}
