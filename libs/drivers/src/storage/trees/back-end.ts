import type { Undo } from '@incus/base/undo.js';
import type { PoolAnswer, PoolResources } from '../contract/pools.js';
import type { Config, PoolSpec, SnapshotRef, VolumeSpec } from '../contract/specs.js';
import { fitArrival } from '../layout/volume-content.js';
import type { OnProblem } from '../programs/programs.js';
import type { ImageVariant } from './image-cache.js';
import type { Trash } from './tree-removal.js';
import type { ForeignObject, Trees } from './trees.js';

/** The part of a storage driver that differs between kinds of storage. `TreeDriver` builds the contracts on it. */
export interface TreeBackEnd {
  readonly version: string;
  /** The pool's directory shows only the volumes that this member holds: see `Trees.locate`. */
  readonly showsHeldVolumes?: boolean;
  /** See `Pools.fillConfig`. */
  fill(pool: PoolSpec): Config | Promise<Config>;
  /** Creates the file system, dataset or volume group of a new pool. Its directory exists. @returns the configuration to store */
  create(pool: PoolSpec, undo: Undo): Promise<Config>;
  /** Applies a change of the configuration to the mounted pool. Default: no key has an effect on the storage. */
  update?(pool: PoolSpec, before: Config): Promise<void>;
  /**
   * Makes everything in the pool's directory usable, and removes the trees that a crash left in staging or in the trash. Safe to repeat.
   * @param onProblem For failures of single trees, which do not stop the pool.
   */
  mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees>;
  /** Safe to repeat. */
  unmount(pool: PoolSpec): Promise<void>;
  resources(pool: PoolSpec): Promise<PoolResources>;
  /** See `Pools.answers`. */
  answers?(pool: PoolSpec): Promise<PoolAnswer>;
  /** Of a pool on the network. @throws Fault `unavailable` while its storage is silent or full */
  requireWritable?(pool: PoolSpec): Promise<void>;

  /** The parent of the directories that only this member uses (`OWN_FOLDERS`). Default: the pool's directory. */
  ownRoot?(pool: PoolSpec): string;
  /** Whether other members still use a shared pool. Then this member may leave it although it holds volumes. Default: no. */
  hasOtherMembers?(pool: PoolSpec): Promise<boolean>;

  /** For volumes that cannot be clones of the plain unpacked image. */
  imageVariant?(pool: PoolSpec, volume: VolumeSpec): ImageVariant | undefined;
  /** See `Volumes.delegate`. The pool is mounted. */
  delegate?(pool: PoolSpec, volume: VolumeSpec): Promise<string | undefined>;
  /** See `Volumes.hasChildren`. The pool is mounted. Default: no. */
  hasChildren?(pool: PoolSpec, path: string): Promise<boolean>;

  /** Removes what stock servers do not understand: labels, and copies in the place of snapshots. The pool is unused, but may be mounted. */
  disown?(pool: PoolSpec): Promise<void>;
  /** See `Pools.boundSnapshots`. */
  boundSnapshots?(pool: PoolSpec): Promise<SnapshotRef[]>;

  /**
   * After a crash during {@link create}: whether the pool can be mounted, and so may hold volumes.
   * @throws when the pool exists but cannot be mounted, or its loop file holds something else
   */
  isMade(pool: PoolSpec): Promise<boolean>;
  /** The foreign objects that {@link remove} would destroy. Default: those of the pool's trees. */
  foreignObjects?(pool: PoolSpec): Promise<ForeignObject[]>;
  /** Whether the file system or directory that the pool is on stays after {@link remove}. Default: no. */
  outlivesPool?(pool: PoolSpec): boolean;
  /**
   * Removes the top-level directories that {@link mount} created, with all trees in them, before the pool is removed or its creation is
   * undone. Default for a removal: each tree is discarded, then {@link removeFolder} removes each directory.
   */
  clear?(pool: PoolSpec): Promise<void>;
  /** Removes an empty directory: that of the pool, or one in it. Safe to repeat. */
  removeFolder(path: string): Promise<void>;
  /** Removes the pool, which is empty and may be mounted, and its directory. Safe to repeat. */
  remove(pool: PoolSpec): Promise<void>;
}

/** What a back end provides for a mounted pool. */
export interface MountedTrees {
  readonly trees: Trees;
  /** Undefined: the pool has no quotas and reports no usage. */
  readonly limits?: TreeLimits;
  /** For back ends whose clones take long. */
  readonly spares?: ImageSpares;
  /** For back ends that remove discarded trees in the background. */
  readonly trash?: Pick<Trash, 'emptied' | 'stop'>;
  /** Ends the back end's other background work. */
  readonly stop?: () => Promise<void>;
}

/** Quotas and usage of the trees of a pool. */
export interface TreeLimits {
  /** @param bytes Undefined: no limit. */
  limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void>;
  /** Applies the volume's keys other than its size. @param before Undefined for a new tree. */
  configure?(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void>;
  /** Undefined without a limit. */
  limitOf(path: string): Promise<number | undefined>;
  /** Bytes that would be free if the tree were removed. Undefined when the pool does not track usage. */
  exclusiveBytes(path: string): Promise<number | undefined>;
}

/** Runs `copy` with the path of the unpacked image, which stays in place during the call. False: the image is not unpacked. */
export type UseImage = (copy: (path: string) => Promise<void>) => Promise<boolean>;

/** Clones of unpacked images that are made ahead of the next launch. */
export interface ImageSpares {
  /** Moves a spare clone of the image to `target`. Returns false without a spare. */
  take(fingerprint: string, target: string, signal?: AbortSignal): Promise<boolean>;
  /** Schedules a spare clone of an image that was just launched. */
  prepare(fingerprint: string, use: UseImage): void;
  drop(fingerprint: string): Promise<void>;
  /** Resolves when no clone is scheduled or being made. */
  settled(): Promise<void>;
  stop(): Promise<void>;
}

/** Applies a volume's size and keys to a new tree, which starts without them. */
export async function limitTo({ trees, limits }: MountedTrees, path: string, volume: VolumeSpec, fit = fitArrival): Promise<void> {
  const bytes = await fit(path, volume, await trees.disk(path));
  if (bytes !== undefined) await limits?.limit(path, bytes, volume);
  await limits?.configure?.(path, volume);
}

/** As {@link limitTo}, before content is written, so that content over the quota is refused. Does nothing in a pool without quotas. */
export async function limitInAdvance(mounted: MountedTrees, path: string, volume: VolumeSpec): Promise<void> {
  if (mounted.limits !== undefined) await limitTo(mounted, path, volume);
}
