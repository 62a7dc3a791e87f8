import type { Duplex } from 'node:stream';
import { invalid } from '@incus/base/fault.js';
import type { Handover } from './handover.js';
import type { Config, CopySource, Fill, PoolSpec, SnapshotRef, VolumeContent, VolumeRef, VolumeSpec, VolumeType } from './specs.js';

/** A change that removes a volume, its content or a snapshot, or moves it away from its path. */
export interface PlannedChange {
  /** For `restore` the target is the snapshot. `replace`: a refresh or rebuild. `move`: to a different pool or member. */
  readonly action: 'delete' | 'move' | 'rename' | 'replace' | 'restore';
  /** The volume's snapshots in the database. Any other one in the pool is foreign. Undefined: all are ours. */
  readonly storedSnapshots?: ReadonlySet<string>;
  /** Objects that the pool can set aside do not block the change. */
  readonly setsAside?: boolean;
}

/** The volumes in the pools of one driver. A method that fails or is aborted leaves nothing behind. */
export interface Volumes {
  /** @param name Used only in the error message. @throws Fault `invalid` for an unknown key or an invalid value */
  validate(type: VolumeType, config: Config, name?: string, content?: VolumeContent): void;
  /** Absolute path of the volume's directory. Its files are available after {@link activate}. */
  path(pool: PoolSpec, volume: VolumeRef): string;
  exists(pool: PoolSpec, volume: VolumeRef): Promise<boolean>;
  /** Every volume in the pool, whether or not the database knows it. Unpacked images and replica trees are not listed. */
  list(pool: PoolSpec): Promise<VolumeRef[]>;
  /** Where {@link list} takes the volumes that the database does not know: the volumes of all members, without taking any. */
  inventory?(pool: PoolSpec): Promise<VolumeRef[]>;

  /**
   * Makes the volume's directory and disk usable on this member. Call it before each use: it is cheap for an active volume, and calls
   * are not counted. A new volume is active.
   * @throws Fault that names a volume that is damaged or locked
   */
  activate(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** In a pool on the network, after an instance has stopped: writes what this host has buffered. @throws Fault if the storage does not take it */
  writeBack?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** Before an instance starts: maps and mounts the volume again if it has failed. @throws Fault while a different instance uses it then */
  revive?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** Releases what this member holds of the volume and its snapshots, because a different member owns it now. Safe to repeat. */
  deactivate(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /**
   * In an exclusive pool that does not fence: as {@link deactivate}, for an unused volume that is this member's as far as it knows. The next
   * {@link activate} takes it again.
   */
  surrender?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** On both members, before an instance's volume goes from one to the other: begins the work that needs no lock and writes nothing. */
  prepareHandover?(pool: PoolSpec, volume: VolumeRef): Promise<Handover | undefined>;
  /**
   * In a pool where one member holds each volume: lets a VM on this member open the disk of a different member's volume. The files beside
   * the disk are a copy. The mapping is retained until {@link deactivate}, or becomes this member's hold with {@link activate} when the row has moved.
   * Undefined unless the capability is `lendsDisks`.
   */
  borrow?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** Before a different member borrows a VM's volume or one of its disks: writes what this one has buffered, and shares its lock. */
  lend?(pool: PoolSpec, volume: VolumeRef): Promise<void>;

  /** @param fill Undefined: the volume is empty, except for a container's `rootfs`. It may set owner and mode of a custom volume. */
  create(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void>;
  /** Creates a volume from a volume or snapshot in any pool of any driver. */
  copy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void>;
  /** As {@link copy}, for a running VM whose disk QEMU mirrors afterwards: the new disk has the source's size and reads as zeros. */
  copyWithBlankDisk(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void>;
  /**
   * Before an instance starts: lets only the instance's root user enter the volume's directory (mode 0100).
   * @param ownerUid The host's ID of that user: 0 for a privileged instance, else the base of its ID map.
   * @throws Fault `invalid` for a volume with unsafe files beside `rootfs`, however it came into the pool
   */
  prepare(pool: PoolSpec, volume: VolumeRef, ownerUid: number): Promise<void>;
  /** Runs the checks for new content on a volume that was found in the pool. @throws Fault `invalid` */
  admit(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /**
   * Applies the `size` of the configuration: sets the quota where the driver has quotas, and grows the disk.
   * @throws Fault `invalid` for a disk that would shrink
   */
  setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void>;
  /** Applies a change of the driver's own keys. @throws Fault `invalid` for keys that are fixed at creation */
  update(pool: PoolSpec, volume: VolumeSpec, before: Config): Promise<void>;
  /** Prepares a volume that containers manage themselves. @returns its ZFS dataset; undefined when it is not delegated. */
  delegate?(pool: PoolSpec, volume: VolumeSpec): Promise<string | undefined>;
  /** Whether a container has created datasets below its delegated volume. They are not in the volume's directory. */
  hasChildren(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<boolean>;

  /**
   * Call it before the first step of a change, and before the database is changed.
   * @throws Fault `conflict` that names the foreign objects that the change would destroy, and the commands that remove them
   */
  checkForeignObjects(pool: PoolSpec, target: VolumeRef | SnapshotRef, change: PlannedChange): Promise<void>;
  /** Renames the volume together with its snapshots. */
  rename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void>;
  /** After a crash during a rename: moves the parts that are still at `from` to `to`. Safe to repeat. */
  finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void>;
  /** @throws Fault `conflict` while the volume has snapshots */
  delete(pool: PoolSpec, volume: VolumeRef): Promise<void>;

  /**
   * Gives an unused volume the content of a different volume or snapshot. The former content is kept until {@link finishRestore} drops
   * it or {@link undoRestore} brings it back. After a crash the volume has either the former or the new content.
   */
  replace(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void>;
  /** As {@link replace}, with the content of a new, empty volume of this configuration. */
  empty(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal): Promise<void>;
  /** Drops the former content after a replacement, restore or refresh. Does nothing without former content. */
  finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void>;
  /** Brings the former content back. Does nothing without former content. */
  undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void>;

  /**
   * A stream to an SFTP server (version 3) that is confined to a volume, or read-only to a snapshot. The server ends with the stream,
   * and when the volume is deactivated, removed or replaced.
   */
  openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex>;
  /** Bytes that only this volume or snapshot uses. Undefined when the driver cannot tell cheaply. */
  usageBytes(pool: PoolSpec, volume: VolumeRef | SnapshotRef): Promise<number | undefined>;
}

/** Before a volume is copied file by file. @throws Fault `invalid` when the copy would lose data */
export async function requireNoChildren(
  { driver, spec }: { readonly driver: { readonly volumes: Pick<Volumes, 'hasChildren'> }; readonly spec: PoolSpec },
  from: VolumeRef | SnapshotRef,
  advice = 'Use a zfs pool or an optimized backup, and leave out the snapshots if this error remains',
): Promise<void> {
  if (!(await driver.volumes.hasChildren(spec, from))) return;
  throw invalid(`Volume "${from.diskName}" has child datasets, which a copy of its files would lose. ${advice}`);
}
