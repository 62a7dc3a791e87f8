import type { Config, PoolSpec, SnapshotRef } from './specs.js';

export interface PoolResources {
  readonly space: { readonly used: number; readonly total: number };
  readonly inodes: { readonly used: number; readonly total: number };
}

/** `error`: the question was refused or could not be asked, as without a keyring. Volumes that are in use may still work. */
export type PoolAnswer = 'yes' | 'silence' | 'error';

/** Creates, mounts and deletes the pools of one driver. */
export interface Pools {
  /** @throws Fault `invalid` for an unknown key or an invalid value */
  validate(config: Config): void;
  /** The keys that a new pool gets when the user left them out, such as `source`. */
  fillConfig(pool: PoolSpec): Promise<Config>;
  /** @returns the configuration to store. Its `source` finds the pool again later. */
  create(pool: PoolSpec): Promise<Config>;
  /** Applies a change of the configuration. */
  update(pool: PoolSpec, before: Config): Promise<void>;
  delete(pool: PoolSpec): Promise<void>;
  /**
   * Removes what a crash during {@link create} left behind. Safe to repeat.
   * @throws Fault `conflict` when the pool holds volumes
   */
  abandon(pool: PoolSpec): Promise<void>;
  /** Makes the pool usable after a start of the daemon or the host. Safe to repeat. */
  mount(pool: PoolSpec): Promise<void>;
  unmount(pool: PoolSpec): Promise<void>;
  /** Unmounts a pool and removes our labels from it, so that stock Incus or LXD can use it. Safe to repeat. */
  release(pool: PoolSpec): Promise<void>;
  /** Snapshots that stock Incus and LXD would not find after {@link release}. */
  boundSnapshots(pool: PoolSpec): Promise<SnapshotRef[]>;
  /** Makes the pool's new volumes and snapshots survive a power cut. Default: they do as soon as they are created. */
  sync?(pool: PoolSpec): Promise<void>;
  resources(pool: PoolSpec): Promise<PoolResources>;
  /** Only with the capability `fences`: whether the storage answers this member within two seconds. It needs no mount. */
  answers?(pool: PoolSpec): Promise<PoolAnswer>;
}
