import type { ByteRange } from '../../disk/disk-view.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef } from './specs.js';

/** A copy of a volume at one instant. It has no name, does not depend on the volume, and a crash leaves nothing of it. */
export interface Capture {
  /** Laid out like the volume's directory. */
  readonly path: string;
  /** The file or device of its disk; undefined for a volume without one. */
  readonly disk: string | undefined;
  release(): Promise<void>;
}

/** Files that were copied ahead while their volume was in use. A crash leaves nothing of them. */
export interface Draft {
  /** Removes them, unless they were used. */
  release(): Promise<void>;
}

/** Names an instant of a disk, and asks for the changes since an earlier one. The pool keeps these two of each reader. */
export interface DiskMark {
  readonly reader: string;
  readonly mark: string;
  readonly since: string | undefined;
}

/** A disk at the instant of a mark. Ranges ascend and do not overlap. */
export interface MarkedDisk {
  readonly device: string;
  /** Undefined: the earlier mark is gone, or the disk had a different size. */
  readonly changed: readonly ByteRange[] | undefined;
  /** The ranges that may hold other bytes than zeros. */
  data(): Promise<readonly ByteRange[]>;
  release(): Promise<void>;
}

/** The snapshots of the volumes in the pools of one driver. */
export interface Snapshots {
  /** The directory that has a subdirectory for each snapshot of the volume. It exists while there are snapshots. */
  directory(pool: PoolSpec, volume: VolumeRef): string;
  /** Absolute path of the snapshot's directory, which is laid out like the volume's. */
  path(pool: PoolSpec, snapshot: SnapshotRef): string;
  /** Makes the snapshot readable until it is renamed or deleted: some drivers mount snapshots on demand. @returns its {@link path} */
  activate(pool: PoolSpec, snapshot: SnapshotRef): Promise<string>;
  list(pool: PoolSpec, volume: VolumeRef): Promise<string[]>;
  /**
   * Creates the whole snapshot or nothing.
   * @param source Undefined: the volume as it is now.
   * @throws Fault `conflict` when the name is taken
   */
  create(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void>;
  /**
   * Copies a volume of files ahead, so that its next snapshot or copy into this pool reads only what has changed.
   * @returns Undefined where the pool cannot, or need not.
   */
  draft?(pool: PoolSpec, source: CopySource, signal: AbortSignal): Promise<Draft | undefined>;
  /** Whether {@link create} captures all files of a volume at one instant, so that the instance need not be frozen. */
  areAtomic(pool: PoolSpec): Promise<boolean>;
  /** As {@link create}, for reading. @returns Undefined where that would copy the data: on `dir` and thick `lvm`. */
  capture(pool: PoolSpec, volume: VolumeRef, signal: AbortSignal): Promise<Capture | undefined>;
  /** For a pool that has no {@link capture}: copies the data, and uses a {@link draft}. The caller holds the writers. */
  captureByCopy?(pool: PoolSpec, volume: VolumeRef, signal: AbortSignal): Promise<Omit<Capture, 'disk'>>;
  /** Only with the capability `tracksChanges`. A VM may write to the disk meanwhile. */
  mark?(pool: PoolSpec, volume: VolumeRef, order: DiskMark): Promise<MarkedDisk>;
  /** Whether {@link capture} has a result. */
  canCapture(pool: PoolSpec): Promise<boolean>;
  rename(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void>;
  /** Lets `work` change the files of a snapshot. `lxd-to-incus` corrects their owners this way. Safe to repeat. */
  rewrite(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void>;
  /** Safe to repeat. */
  delete(pool: PoolSpec, snapshot: SnapshotRef): Promise<void>;
  /** Gives the volume the content of its snapshot, as `Volumes.replace` does. */
  restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void>;
}
