import type { Handover } from '@incus/drivers/storage/contract/handover.js';
import type { Fill, VolumeContent } from '@incus/drivers/storage/contract/specs.js';
import type { ImageFiles, ProgressReport } from '@incus/drivers/storage/contract/images.js';
import type { ReceiveRequest } from '@incus/drivers/storage/contract/backups.js';
import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { port } from '../../core/port.js';
import type { DependentArrivals } from '../dependents/dependent-arrivals.js';
import type { DependentRemoval } from '../dependents/dependent-removal.js';
import type { RootVolume } from '../../core/changes/records.js';

/** The root volume of an instance. */
export interface InstanceVolume {
  readonly pool: string;
  readonly project: string;
  readonly name: string;
  /** Name on disk: `NAME` in the default project, else `PROJECT_NAME`. */
  readonly key: string;
  readonly type: 'container' | 'virtual-machine';
  /** The root disk's `size`. Empty or undefined: the pool's `volume.size`, if set. */
  readonly size?: string | undefined;
  /** The root disk's `size.state`: space for a VM's files beside its disk. */
  readonly stateSize?: string | undefined;
  /** The volume's own keys, while it has no row on this member. */
  readonly config?: Readonly<Record<string, string>> | undefined;
}

/** What instances need of the storage pools. Implemented by the storage feature. */
export interface InstanceVolumes {
  /** Creates the dependent volumes of an instance with it. */
  readonly arrivals: Pick<DependentArrivals, 'run'>;
  readonly removal: Pick<DependentRemoval, 'refuseDaemonVolume'>;
  /** @throws Fault `not-found` when the pool does not exist, `unavailable` when it is not usable here. */
  checkPool(pool: string): void;
  /** Names of the pools, to choose a default from. */
  poolNames(): readonly string[];
  /** The keys of a new volume: `initial.*` and the pool's presets. @throws Fault `invalid` */
  initialConfig(volume: InstanceVolume, config: Readonly<Record<string, string>>): Readonly<Record<string, string>>;
  /** The database row of a new volume, inside the transaction that creates the instance. `config` is `initial.*`. */
  insert(tx: Tx, volume: InstanceVolume, config: Readonly<Record<string, string>>): Promise<void>;
  removeRow(tx: Tx, volume: InstanceVolume): Promise<void>;
  renameRow(tx: Tx, volume: InstanceVolume, newName: string): Promise<void>;
  /** @throws Fault `conflict` if the pool has a volume of this name, with or without a row */
  requireFree(volume: InstanceVolume): Promise<void>;
  /**
   * The directory on disk, from an image, filled or empty, with the link `containers/KEY`. Undoes itself on failure.
   * @param ownerUid Host uid that owns the volume's directory: the base of the id map, 0 for a privileged instance.
   */
  create(
    volume: InstanceVolume,
    content: ImageFiles | Fill | undefined,
    ownerUid: number,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Volume, snapshots and links from the streams of a pool of the same kind. Undoes itself on failure. */
  receive(volume: InstanceVolume, request: ReceiveRequest, ownerUid: number): Promise<void>;
  /** Directory, snapshots and links, safe to repeat. */
  remove(volume: InstanceVolume): Promise<void>;
  /** Creates the links to the volume and its snapshots, replacing any of the same name. */
  link(volume: InstanceVolume): Promise<void>;
  /** Snapshots go with the volume. */
  rename(volume: InstanceVolume, newName: string, newKey: string): Promise<void>;
  /** After a crash in the middle of a rename, in either direction: what is still at `from` goes to `to`. */
  finishRename(from: InstanceVolume, to: InstanceVolume): Promise<void>;
  /** Follows a change of the root disk's `size` and `size.state`; empty: no limit. */
  setSize(volume: InstanceVolume): Promise<void>;
  setOwner(volume: InstanceVolume, ownerUid: number): Promise<void>;
  /** Whether an instance has its files there: on this member, or on any member in a shared pool. */
  isOwned(view: View, volume: RootVolume): boolean;
  /** Whether other members see it, too: then it can be started there without having been copied. */
  isShared(volume: Pick<InstanceVolume, 'pool'>): boolean;
  /** Removes the links to a shared volume and deactivates it, because a different member owns it now. */
  release(volume: InstanceVolume): Promise<void>;
  /** See `Volumes.prepareHandover`. */
  prepareHandover(volume: InstanceVolume): Promise<Handover | undefined>;
  /** Undoes a restore that a lost member left unfinished, and links the volume on this member. */
  takeOver(volume: InstanceVolume, formerMember: number): Promise<void>;
  /** Whether one member at a time holds a volume of the shared pool. */
  isExclusive(volume: Pick<InstanceVolume, 'pool'>): boolean;
  /** At the source of a live migration. @param volume Undefined: the root disk is copied. @param attached The VM's custom volumes. */
  lend(volume: InstanceVolume | undefined, attached: readonly AttachedName[]): Promise<void>;
  /** At its target, before the VM starts there. @param attached Its custom volumes. */
  borrow(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void>;
  /** Before the VM resumes at either end, or after it has ended there. Waits until the other member has let go. Safe to repeat. */
  concludeMigration(volume: InstanceVolume, attached: readonly AttachedName[], resumes: boolean): Promise<void>;
  /** Recovers the volume's pending changes, and activates it. Call it before the directory is used. @throws Fault that names a volume that is damaged or locked */
  reach(volume: InstanceVolume): Promise<void>;
  /** Before a start: see `Volumes.revive`. @param attached The instance's custom volumes. */
  revive(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void>;
  /** After a stop: see `Volumes.writeBack`. */
  writeBack(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void>;
  /** Absolute directory; the root file system is `rootfs` below it. */
  path(volume: InstanceVolume): string;
  usageBytes(volume: InstanceVolume): Promise<number | undefined>;
  /** See `Volumes.delegate`. `project` is that of the instance. */
  delegate(volume: VolumeKey): Promise<string | undefined>;
  /** For disk devices with `pool=` and `source=`. @throws Fault `not-found`; `conflict` while an NBD client has the volume */
  custom(pool: string, project: string, name: string): Promise<AttachedVolume>;
  /**
   * Runs a fill while holding the lock of a custom volume, unless a call for the whole volume has left content in it before.
   * @param fillOf Gets the volume's directory and configuration.
   */
  fillOnce(volume: FilledVolume, fillOf: (path: string, config: Readonly<Record<string, string>>) => InitialFill): Promise<void>;
}

export interface InitialFill {
  /** Called without the lock. */
  readonly isDone: () => Promise<boolean>;
  /** @returns Whether there is content now. */
  readonly run: () => Promise<boolean>;
}

/** A custom volume, or a directory in it. `project` is that of the instance. */
export interface FilledVolume extends Pick<VolumeKey, 'pool' | 'project' | 'name'> {
  readonly isWhole: boolean;
  readonly instanceId: number;
}

/** A custom volume that is attached to an instance. */
/** A custom volume as a device names it. `project` is the instance's. */
export type AttachedName = Pick<VolumeKey, 'pool' | 'project' | 'name'>;

export interface AttachedVolume {
  readonly content: VolumeContent;
  /** Absolute directory. */
  readonly path: string;
  /** Containers see the host's IDs of its files (`security.unmapped`). */
  readonly isUnmapped: boolean;
}

export const InstanceVolumes = port('InstanceVolumes');
