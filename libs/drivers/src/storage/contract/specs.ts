import type { VolumeDisk } from '../../disk/disk-file.js';
import type { KeepsNode } from '../../image/archive/archive-policy.js';

export type Config = Readonly<Record<string, string>>;

export interface PoolSpec {
  readonly name: string;
  readonly driver: string;
  readonly config: Config;
  /** Where the pool is mounted: INCUS_DIR/storage-pools/NAME. */
  readonly path: string;
  /** The cluster member that uses the pool. In a shared pool, its private directories have this name. */
  readonly member?: string;
  /** Looks a volume up in the database. Undefined while it has no row: during its creation or recovery. */
  readonly storedVolume?: (volume: VolumeRef) => VolumeSpec | undefined;
  /** Undefined: device nodes are removed from all content that arrives. See `ContentCheck`. */
  readonly deviceNodes?: DeviceNodePolicy;
  /** Undefined: no other member uses the pool. */
  readonly sharing?: PoolSharing;
}

/** What the cluster knows about a pool that its members share. */
export interface PoolSharing {
  /** Whether a different member has created the pool, and still has it. */
  hasOtherMembers(): boolean;
  /** Whether the volume's row names a different member. */
  isElsewhere(volume: VolumeRef): boolean;
  /**
   * Asks the majority about a member that has not let go of a volume of this one.
   * @param member See {@link PoolSpec.member}. @throws Fault unless the volume is still this member's
   */
  askAbout(member: string, volume: VolumeRef): Promise<FormerHolder>;
}

export interface FormerHolder {
  readonly name: string;
  /** It will not let go by itself, and must be fenced. */
  readonly isLost: boolean;
  /** The cluster knows no other member with that key, so it cannot vouch for the holder's end. */
  readonly mayBeStranger?: boolean;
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

export type VolumeType = 'container' | 'virtual-machine' | 'custom' | 'image' | 'bucket';

/** The content type of a custom volume: files, a disk, or a read-only disk. `disk-file.ts` says where disks are. */
export type VolumeContent = 'filesystem' | 'block' | 'iso';

/** A volume by its name on disk: instances `KEY`, custom volumes and buckets `PROJECT_NAME`, images the fingerprint. */
export interface VolumeRef {
  readonly type: VolumeType;
  readonly diskName: string;
  /** Set when a custom volume is created. Undefined: `filesystem`. */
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
  readonly config: Config;
}

/** The volume or snapshot that a copy is made from. */
export interface CopySource {
  readonly pool: PoolSpec;
  readonly from: VolumeRef | SnapshotRef;
  /** The directory of a snapshot that is not where the common layout has it. */
  readonly path?: string;
}

/** Writes the content of a new volume or snapshot into an empty directory, and creates its disk. The result is hidden until it is complete. */
export type Fill = (directory: string, disk: VolumeDisk, keepsNode?: KeepsNode) => Promise<void>;
