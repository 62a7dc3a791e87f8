import type { VolumeDisk } from '../../disk/disk-file.js';
import type { CopySource, VolumeSpec } from '../contract/specs.js';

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

/** How a pool keeps the trees that its volumes, snapshots and images are: directories, or subvolumes of a file system. */
export interface Trees {
  /** Makes an empty tree, mode 0700. @param volume What it will be, where that is known. */
  make(path: string, volume?: VolumeSpec): Promise<void>;
  /** The disk that belongs to a tree in the making, or to a volume. */
  disk(path: string): VolumeDisk;
  /** As {@link make}, for trees of very many files: away from where trees were removed lately, where that matters. */
  makeApart(path: string, volume?: VolumeSpec): Promise<void>;
  /** The keys with which {@link make} creates a tree that can take the place of this one. */
  formatOf?(path: string): Promise<VolumeSpec['config']>;
  /** The size of a tree that reserves all of it in the pool. Undefined: room that a tree does not use costs nothing. */
  reservedBytes?(path: string): number | undefined;
  /**
   * Makes a tree with all that is in a volume or a snapshot, for its user to write to. On failure part of it may be left.
   * @param volume What it will be, where that is known.
   */
  copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void>;
  /** As {@link copy}, of a tree of this pool that is no volume, such as one in the making. */
  clone(from: string, path: string, signal: AbortSignal): Promise<void>;
  /** As {@link clone}, of an unpacked image: nobody writes to it, and there will be more clones of it. */
  cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void>;
  /** Whether a clone takes the same short time whatever it holds. */
  readonly clonesAtOnce: boolean;
  /** Whether a snapshot shows all files at one instant, even while they are being written. */
  readonly snapshotsAtomically?: boolean;
  /** Whether a clone of this tree is complete after one step, so that it needs no temporary name. */
  clonesAtomically?(from: string): Promise<boolean>;
  /** A finished copy that nobody can write to, made in one step. False: this source takes several, and nothing was done. */
  freeze(source: CopySource, path: string): Promise<boolean>;
  /** Nobody writes to the tree any more. */
  seal(path: string): Promise<void>;
  /** Lets `work` change a snapshot, which is sealed again afterwards. Safe to repeat. */
  rewrite(path: string, work: (path: string) => Promise<void>): Promise<void>;
  /** Gives a tree another name in one step. The target's folder is there, and nothing of its name. */
  move(from: string, to: string, volume?: VolumeSpec): Promise<void>;
  /** Where a tree can be read only after some work, such as a mount: does it. What was reached stays so until it is moved or discarded. */
  reach(path: string): Promise<void>;
  /** See `Volumes.activate`. Default: every volume of a mounted pool is usable. */
  activate?(path: string): Promise<void>;
  /** See `Volumes.deactivate`. Default: the member holds nothing, such as a lock or a mapped device. */
  deactivate?(path: string): Promise<void>;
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
