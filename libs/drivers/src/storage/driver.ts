import type { Duplex } from 'node:stream';
import type { VolumeDisk } from '../disk/disk-file.js';
import type { KeepsNode } from '../image/archive-policy.js';

export interface PoolSpec {
  readonly name: string;
  readonly driver: string;
  readonly config: Readonly<Record<string, string>>;
  /** Where the pool is mounted: INCUS_DIR/storage-pools/NAME. */
  readonly path: string;
  /** Which member of the cluster uses it: what it keeps to itself in a pool that several share bears this name. */
  readonly member?: string;
  /** Looks a volume up in the database. Undefined while it has no row: during its creation or recovery. */
  readonly storedVolume?: (volume: VolumeRef) => VolumeSpec | undefined;
  /** Undefined: device nodes are removed from all content that arrives. See `ContentCheck`. */
  readonly deviceNodes?: DeviceNodePolicy;
}

export interface DeviceNodePolicy {
  /** Whether all users of the volume are trusted with device nodes. */
  areAllowed(volume: VolumeRef): boolean;
  removed(volume: VolumeRef, nodes: RemovedNodes): void;
}

export interface RemovedNodes {
  readonly count: number;
  /** Paths of the first few, relative to the volume. */
  readonly examples: readonly string[];
}

export type VolumeType = 'container' | 'virtual-machine' | 'custom' | 'image';

/** What a custom volume is: files, a disk, or a disk that is only read. See `disk-file.ts` for where disks are. */
export type VolumeContent = 'filesystem' | 'block' | 'iso';

/** A volume by its name on disk: instances `KEY`, custom `PROJECT_NAME`, images the fingerprint. */
export interface VolumeRef {
  readonly type: VolumeType;
  readonly diskName: string;
  /** Of custom volumes that are made. Undefined: files. */
  readonly content?: VolumeContent;
  /** Set for a privileged container whose files arrive from a backup or another server: it may keep its device nodes. */
  readonly privileged?: boolean;
}

/** A snapshot by its volume and its own name. */
export interface SnapshotRef extends VolumeRef {
  readonly snapshot: string;
}

export interface VolumeSpec extends VolumeRef {
  /** The volume's own keys; for an instance also `size` and `size.state` of the root disk, where it has them. */
  readonly config: Readonly<Record<string, string>>;
}

/** What a copy is made of. */
export interface CopySource {
  readonly pool: PoolSpec;
  readonly from: VolumeRef | SnapshotRef;
}

/** A change that removes a volume, its content or a snapshot, or takes it away from its path. */
export interface PlannedChange {
  /** `restore` is asked with the snapshot. `replace`: a refresh or rebuild. `move`: to another pool or member. */
  readonly action: 'delete' | 'move' | 'rename' | 'replace' | 'restore';
  /** The volume's snapshots in the database. Any other one in the pool is foreign. Undefined: all are ours. */
  readonly storedSnapshots?: ReadonlySet<string>;
  /** Objects that the pool can set aside are no reason to refuse. */
  readonly setsAside?: boolean;
}

export interface ReplicationOrder {
  /** Oldest first. */
  readonly snapshots: readonly string[];
  /** The volume exists. Its former content waits for `finishRestore` or `undoRestore`. */
  readonly refresh: boolean;
  readonly signal: AbortSignal;
}

/** Writes the content of something new into the directory it is given, which is empty, and makes its disk. Nobody else sees it before it is complete. */
export type Fill = (directory: string, disk: VolumeDisk, keepsNode?: KeepsNode) => Promise<void>;

/** Where an unpacked image comes from: the files in INCUS_DIR/images. */
export interface ImageFiles {
  readonly fingerprint: string;
  /** Unified tarball, or the metadata tarball of a split image. */
  readonly metadataPath: string;
  /** Second file of a split image. */
  readonly rootfsPath: string | undefined;
}

export interface PoolResources {
  readonly space: { readonly used: number; readonly total: number };
  readonly inodes: { readonly used: number; readonly total: number };
}

export interface ProgressReport {
  /** Percent 0–100 when the total is known. */
  readonly percent: number | undefined;
  readonly processedBytes: number;
  readonly bytesPerSecond: number;
}

/** Keeps volumes of one kind of pool. Keeps no durable state but the pool itself. */
export interface StorageDriver {
  readonly name: string;
  readonly version: string;
  readonly remote: boolean;
  /** Unpacked images are volumes of the pool like others: listed, and told as its users. */
  readonly showsImages: boolean;
  /** Whether this pool keeps unpacked images at all. Default: yes. */
  cachesImages?(pool: PoolSpec): boolean;
  /** The usable configuration keys with defaults applied. @throws Fault `invalid` */
  validatePool(config: Readonly<Record<string, string>>): void;
  /** @param name Only for the text of the fault. */
  validateVolume(type: VolumeType, config: Readonly<Record<string, string>>, name?: string, content?: VolumeContent): void;
  /** Adds what a new pool gets when the user left it out (`source`, …). */
  fillPool(pool: PoolSpec): Readonly<Record<string, string>>;
  /** @returns the configuration to keep, where the source is what finds it again later. */
  createPool(pool: PoolSpec): Promise<Readonly<Record<string, string>>>;
  /** Follows a change of the configuration. @param before The one so far. */
  updatePool(pool: PoolSpec, before: Readonly<Record<string, string>>): Promise<void>;
  deletePool(pool: PoolSpec): Promise<void>;
  /**
   * After a crash in the middle of {@link createPool}: removes what there is of the pool so far. Safe to repeat.
   * @throws Fault `conflict` when volumes are in it after all.
   */
  abandonPool(pool: PoolSpec): Promise<void>;
  /** Makes the pool usable after a start of the daemon or the host. Safe to repeat. */
  mountPool(pool: PoolSpec): Promise<void>;
  unmountPool(pool: PoolSpec): Promise<void>;
  /** As {@link unmountPool}, of a pool that another server has from now on: it may not be taken for ours any more. Safe to repeat. */
  releasePool(pool: PoolSpec): Promise<void>;
  /** Snapshots that no other server finds after {@link releasePool}. */
  boundSnapshots(pool: PoolSpec): Promise<SnapshotRef[]>;
  resources(pool: PoolSpec): Promise<PoolResources>;

  /** Absolute path of the volume's directory. */
  volumePath(pool: PoolSpec, volume: VolumeRef): string;
  hasVolume(pool: PoolSpec, volume: VolumeRef): Promise<boolean>;
  /** Before the volume's directory is used. @throws Fault that names a volume that is damaged or locked */
  reachVolume?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /**
   * Call before the first step of a change, rows included.
   * @throws Fault `conflict` that names the objects of others that the change would destroy, and the commands that remove them
   */
  checkForeignObjects(pool: PoolSpec, target: VolumeRef | SnapshotRef, change: PlannedChange): Promise<void>;
  /** Every volume that lies in the pool, whoever knows of it, but for images: those are copies. */
  listVolumes(pool: PoolSpec): Promise<VolumeRef[]>;
  /** @param fill Undefined: empty, but for a container's `rootfs`. Of a custom volume it may set owner and mode of the directory, too. */
  createVolume(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void>;
  /**
   * A volume with an image's content: `metadata.yaml`, `templates/` and `rootfs/`. The image is unpacked once per pool
   * and cloned from then on. Undoes itself on failure.
   */
  createVolumeFromImage(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Before an instance starts: only its own root may pass through the volume's directory. Mode 0100, owned by the host's
   * id of the instance's root: 0 for privileged ones, else the base of its id map.
   * @throws Fault `invalid` for a volume with unsafe files beside `rootfs`, however it came into the pool
   */
  prepareVolume(pool: PoolSpec, volume: VolumeRef, ownerUid: number): Promise<void>;
  /** Checks a volume that was found in the pool, as new content is checked. @throws Fault `invalid` */
  admitVolume?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** A volume with the content of another one or of a snapshot, in this pool or another, also of another driver. */
  createVolumeFromCopy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void>;
  /**
   * Limits what the volume may hold from now on, as its configuration says; drivers that cannot, do nothing. The disk of a virtual
   * machine grows to its size at once. @throws Fault `invalid` for a disk that would shrink
   */
  setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void>;
  /** Applies a change of the driver's own keys. @throws Fault `invalid` for keys that are fixed at creation */
  updateVolume?(pool: PoolSpec, volume: VolumeSpec, before: Readonly<Record<string, string>>): Promise<void>;
  /** Prepares a volume that containers manage themselves. @returns its ZFS dataset; undefined when it is not delegated. */
  delegateVolume?(pool: PoolSpec, volume: VolumeSpec): Promise<string | undefined>;
  /**
   * Copies or refreshes a volume together with its snapshots, as `receiveOver` does.
   * @returns false when the driver has no faster way than copying them one by one; nothing was done.
   */
  replicateVolume?(pool: PoolSpec, volume: VolumeSpec, source: CopySource, order: ReplicationOrder): Promise<boolean>;
  /** Whether a container has created datasets below its delegated volume. They are not in the volume's directory. */
  hasChildVolumes?(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<boolean>;
  /** Whether the volume's snapshots can be sent or extended in the driver's own format. Default: true. */
  canStreamSnapshots?(pool: PoolSpec, volume: VolumeRef): Promise<boolean>;
  /** Snapshots go with their volume. */
  renameVolume(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void>;
  /** After a crash in the middle of a rename: moves what is not yet, or no longer, where it belongs. Safe to repeat. */
  finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void>;
  /** @throws Fault `conflict` while there are snapshots. */
  deleteVolume(pool: PoolSpec, volume: VolumeRef): Promise<void>;

  /** Directory that holds the volume's snapshots, one folder each. It exists as long as there are any. */
  snapshotsPath(pool: PoolSpec, volume: VolumeRef): string;
  /** Absolute path of the snapshot's directory, laid out as the volume's. */
  snapshotPath(pool: PoolSpec, snapshot: SnapshotRef): string;
  /** As {@link snapshotPath}, and the files are there: some drivers mount a snapshot when it is asked for. They stay until it is renamed or deleted. */
  reachSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<string>;
  listSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]>;
  /** The volume as it is now, or as `source` is, or filled anew. Whole or not at all. @throws Fault `conflict` when there is one of that name. */
  createSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void>;
  /** Whether {@link createSnapshot} sees all files of a volume at one instant, so that their writers need not be frozen. Default: no. */
  snapshotsAtomically?(pool: PoolSpec): Promise<boolean>;
  renameSnapshot(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void>;
  /** Lets `work` change the files of a snapshot: for a takeover, which knows that something about them is wrong. Safe to repeat. */
  rewriteSnapshot(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void>;
  /** Safe to repeat. */
  deleteSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<void>;
  /**
   * Gives the volume the content of its snapshot. The former content is kept until {@link finishRestore} drops it or
   * {@link undoRestore} brings it back; a crash leaves the one or the other in place. Nothing may use the volume meanwhile.
   */
  restoreSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void>;
  /** As {@link restoreSnapshot}, with the content of another volume or snapshot. */
  replaceVolume(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void>;
  /** Safe to repeat, and when nothing was restored. */
  finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** Safe to repeat, and when nothing was restored. */
  undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void>;

  /**
   * A stream to an SFTP server (version 3) for the files of a volume, or of a snapshot, which cannot be written to. Nothing in
   * the tree leads out of it. The server ends with the stream, and when the volume is removed or gets another content.
   */
  openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex>;

  /** Drops the unpacked copy of an image, when there is one. */
  deleteImage(pool: PoolSpec, fingerprint: string): Promise<void>;
  /** Ends everything that runs in the background, before the daemon ends. Volumes and mounts stay. */
  stop(): Promise<void>;
  /** Bytes used by the volume or the snapshot alone, when the driver can tell cheaply. */
  usageBytes(pool: PoolSpec, volume: VolumeRef | SnapshotRef): Promise<number | undefined>;
}
