import type { VolumeDisk } from '../../disk/disk-file.js';
import type { Handover } from '../contract/handover.js';
import type { DiskMark, Draft, MarkedDisk } from '../contract/snapshots.js';
import type { CopySource, VolumeRef, VolumeSpec } from '../contract/specs.js';

/** Trees of a pool whose disks are kept apart from them. */
export type FileTrees = Omit<Trees, 'disk'>;

/** An object in a pool that the operator or another program created. See `foreign-objects.ts`. */
export interface ForeignObject {
  /** Its kind and its name, for a message. */
  readonly name: string;
  /** The command that removes it. Several objects may share one. */
  readonly removal: string;
  /** The command after which the pool sets such objects aside. */
  readonly keeping?: string;
}

export interface ForeignSearch {
  /** The path of the snapshot that takes the place of the tree. */
  readonly restored?: string | undefined;
  /** See `PlannedChange.setsAside`. */
  readonly setsAside?: boolean;
}

/** How a back end stores volumes, snapshots and unpacked images. Each is one tree, at a path in the pool's directory. */
export interface Trees {
  /** Creates an empty tree with mode 0700. @param volume The future volume, if known. */
  make(path: string, volume?: VolumeSpec): Promise<void>;
  /** The disk of a staged tree or of a volume. */
  disk(path: string): Promise<VolumeDisk>;
  /** As {@link make}, for a tree with very many files. On ext4 it avoids the inodes of recently removed trees. */
  makeApart(path: string, volume?: VolumeSpec): Promise<void>;
  /** The keys with which {@link make} creates a tree that can take the place of this one. */
  formatOf?(path: string): Promise<VolumeSpec['config']>;
  /** The size of a tree that reserves all of it in the pool. Undefined: room that a tree does not use costs nothing. */
  reservedBytes?(path: string): Promise<number | undefined>;
  /**
   * Creates a writable copy of a volume or snapshot from any pool. A failure may leave part of it.
   * @param volume What it will be, where that is known.
   */
  copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void>;
  /** See `Snapshots.draft`. The next {@link copy} of the source uses it. @param path Its temporary name. */
  draft?(source: CopySource, path: string, signal: AbortSignal): Promise<Draft | undefined>;
  /** As {@link copy}, from any tree of this pool, such as a staged one. */
  clone(from: string, path: string, signal: AbortSignal): Promise<void>;
  /** As {@link clone}, for a tree that is only read and then discarded. It ignores a pool's wish for whole copies. Default: `clone`. */
  cloneBriefly?(from: string, path: string, signal: AbortSignal): Promise<void>;
  /** As {@link clone}, from an unpacked image, which never changes and is cloned often. */
  cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void>;
  /** As {@link clone}, from a volume, with these of its snapshots. Call {@link showSnapshots} when the clone has its final name. */
  cloneWithSnapshots?(from: string, path: string, snapshots: readonly string[], signal: AbortSignal): Promise<void>;
  showSnapshots?(volume: VolumeRef, snapshots: readonly string[]): Promise<void>;
  /** Whether a clone takes the same short time whatever it holds. */
  readonly clonesAtOnce: boolean;
  /** Whether a snapshot shows all files at one instant, even while they are being written. */
  readonly snapshotsAtomically?: boolean;
  /** Whether a clone of this tree is complete after one step, so that it needs no temporary name. */
  clonesAtomically?(from: string): Promise<boolean>;
  /** Whether its clone is a single snapshot of btrfs. Nested subvolumes are cloned one by one. */
  isOneSubvolume?(path: string): Promise<boolean>;
  /** Creates a read-only copy in one step. False: this source needs several steps, and nothing was done. */
  freeze(source: CopySource, path: string): Promise<boolean>;
  /** Makes the tree read-only, if the back end can. */
  seal(path: string): Promise<void>;
  /** Lets `work` change a snapshot, which is sealed again afterwards. Safe to repeat. */
  rewrite(path: string, work: (path: string) => Promise<void>): Promise<void>;
  /** Renames a tree in one step. The target's parent exists, and the target does not. @param volume Set when a new volume gets its name. */
  move(from: string, to: string, volume?: VolumeSpec): Promise<void>;
  /** Writes the content and the names of all trees to disk. Default: {@link move} and {@link freeze} have done so. */
  syncContent?(poolPath: string): Promise<void>;
  /** Makes a tree readable, for example by mounting a snapshot. It stays so until it is moved or discarded. */
  reach(path: string): Promise<void>;
  /** See `Volumes.activate`. Default: every volume of a mounted pool is usable. */
  activate?(path: string): Promise<void>;
  /** See `Volumes.deactivate`. Default: the member holds nothing, such as a lock or a mapped device. */
  deactivate?(path: string): Promise<void>;
  /**
   * Before the directories of a volume are looked at, in a pool that shows only held volumes: takes the volume if the database gives it
   * to this member. Otherwise it has no directories afterwards, unless this member is creating it.
   */
  locate?(volume: VolumeRef): Promise<void>;
  /** Whether the device or the file system of a volume has failed in a way that {@link reattach} mends. */
  isBroken?(volume: VolumeRef): Promise<boolean>;
  /** Lets go of a volume, and takes it again. */
  reattach?(volume: VolumeRef): Promise<void>;
  /** See `Volumes.surrender`. */
  surrender?(volume: VolumeRef): Promise<void>;
  /** See `Volumes.prepareHandover`. */
  prepareHandover?(volume: VolumeRef): Handover;
  /** See `Volumes.borrow`. */
  borrow?(volume: VolumeRef): Promise<void>;
  /** See `Volumes.lend`. */
  lend?(path: string): Promise<void>;
  /** See `Snapshots.mark`. */
  mark?(path: string, order: DiskMark): Promise<MarkedDisk>;
  /** In such a pool: takes the volumes that the database does not know. */
  findUnknown?(): Promise<void>;
  /** In such a pool: see `Volumes.inventory`. */
  inventory?(): Promise<VolumeRef[]>;
  /** Whether an unpacked image is there now, in a pool where other members add and remove them. */
  findImage?(path: string): Promise<boolean>;
  /**
   * Gives the content of a snapshot to its volume, whose tree was just moved to its former place. Default: a clone takes the path.
   * After a failure, moving the former tree back restores the volume.
   */
  rollBack?(snapshot: string, path: string): Promise<void>;
  /** Whether {@link move} renames all snapshots of a volume in one step, so that a crash cannot split them. */
  readonly movesSnapshotsTogether?: boolean;
  /** Whether each tree is a file system that is mounted on its directory. */
  readonly areMounts?: boolean;
  /** The objects of the back end that belong to others and depend on these trees. */
  foreignObjects?(paths: readonly string[], search: ForeignSearch): Promise<ForeignObject[]>;
  /** Describes a snapshot that the database does not know. Empty when it is gone already. Default: a plain directory. */
  asForeign?(path: string): Promise<ForeignObject[]>;
  /** Gives a tree the settings that the operator made on the tree that it is about to replace. @throws Fault `conflict` if it cannot */
  carrySettings?(former: string, path: string): Promise<void>;
  /**
   * The path no longer exists when this resolves. Nothing happens when it does not exist.
   * @throws Fault `conflict`, before any change, when the tree has foreign objects that cannot be set aside
   */
  discard(path: string): Promise<void>;
}

/** See {@link Trees.cloneBriefly}. */
export const cloneBriefly = (trees: FileTrees, from: string, path: string, signal: AbortSignal): Promise<void> =>
  (trees.cloneBriefly ?? trees.clone).call(trees, from, path, signal);
