import type { Tx } from '@incus/db/store/store.js';
import { port } from '../../core/port.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import type { InstanceVolume } from './instance-volumes.port.js';
import type { DependentSnapshots } from '../dependents/dependent-snapshots.js';

/** Where a copy comes from: an instance's volume, or one of its snapshots. */
export interface CopiedVolume {
  readonly volume: InstanceVolume;
  readonly snapshot: string | undefined;
}

export interface CopyOptions {
  /** As for `InstanceVolumes.create`. */
  readonly ownerUid: number;
  /** Keeps the source's files from changing while its volume is copied; its snapshots do not change anyway. */
  readonly still: (copy: () => Promise<void>) => Promise<void>;
  /** QEMU mirrors the disk of the running VM afterwards, so its content need not be copied. */
  readonly isDiskLater?: boolean | undefined;
  readonly signal: AbortSignal;
}

export interface CopyResult {
  /** Only with `isDiskLater`, and not always: a driver's own stream brings the disk together with its snapshots. */
  readonly isDiskBlank: boolean;
}

/** What instances need of the storage pools for snapshots and copies. Implemented by the storage feature. */
export interface InstanceVolumeSnapshots {
  /** The same for the dependent volumes of an instance. */
  readonly dependents: DependentSnapshots;
  /** Inserts the volume snapshot's row with the volume's current keys, in the transaction that creates the instance snapshot. */
  insertRow(tx: Tx, volume: InstanceVolume, snapshot: string, createdAt: string): Promise<void>;
  renameRow(tx: Tx, volume: InstanceVolume, snapshot: string, newName: string): Promise<void>;
  removeRow(tx: Tx, volume: InstanceVolume, snapshot: string): Promise<void>;
  /** Restores the volume's row from the snapshot's. */
  restoreRow(tx: Tx, volume: InstanceVolume, snapshot: string): Promise<void>;
  /** Inserts the rows of a copied volume and of the named snapshots, from the source's current rows. */
  copyRows(tx: Tx, source: CopiedVolume, target: InstanceVolume, snapshots: readonly string[]): Promise<void>;

  exists(volume: InstanceVolume, snapshot: string): Promise<boolean>;
  /** Absolute directory, laid out as the volume's. */
  path(volume: InstanceVolume, snapshot: string): Promise<string>;
  /** The copy on disk and the link `containers-snapshots/KEY`. Undoes itself on failure. */
  create(volume: InstanceVolume, snapshot: string, signal: AbortSignal, fill?: Fill): Promise<void>;
  /** Copies the files ahead where that shortens a {@link create} in `work`. */
  withDraft(volume: InstanceVolume, signal: AbortSignal, work: () => Promise<void>): Promise<void>;
  /** Whether the instance can keep running during {@link create}. */
  isAtomic(volume: InstanceVolume): Promise<boolean>;
  /** @throws Fault when the new name is taken. */
  rename(volume: InstanceVolume, snapshot: string, newName: string): Promise<void>;
  /** Removes the snapshot, and after the last one its directory and link. Safe to repeat. */
  remove(volume: InstanceVolume, snapshot: string): Promise<void>;
  /** The volume's content becomes the snapshot's; the former one waits for {@link finishRestore} or {@link undoRestore}. */
  restore(volume: InstanceVolume, snapshot: string, signal: AbortSignal): Promise<void>;
  /** After its content was replaced. @throws Fault `invalid` for a disk that is larger than the project's disk limit counts */
  requireCountedSize(volume: InstanceVolume): Promise<void>;
  finishRestore(volume: InstanceVolume): Promise<void>;
  undoRestore(volume: InstanceVolume): Promise<void>;
  /** Copies a volume with its snapshots, and creates the links. Undoes itself on failure. */
  copy(source: CopiedVolume, target: InstanceVolume, snapshots: readonly string[], options: CopyOptions): Promise<CopyResult>;
  /**
   * Refreshes the content and adds the missing snapshots from a different volume. The former content waits for {@link finishRestore}
   * or {@link undoRestore}. Undoes itself on failure.
   */
  replace(source: CopiedVolume, target: InstanceVolume, snapshots: readonly string[], options: CopyOptions): Promise<void>;
  /** Bytes a snapshot holds, when the driver can tell cheaply. */
  usageBytes(volume: InstanceVolume, snapshot: string): Promise<number | undefined>;
}
export const InstanceVolumeSnapshots = port('InstanceVolumeSnapshots');
