import type { StorageDriverGuide } from '@incus/api/server/drivers.js';
import type { KeyTexts } from '@incus/api/values/key-text.js';
import type { Clock } from '@incus/base/clock.js';
import type { Probes } from '../host/checks/host-check.js';
import type { Rules } from './config/volume-config.js';
import type { OptimizedBackups } from './contract/backups.js';
import type { GatewayBuckets, GatewayDefinition } from './contract/buckets.js';
import type { Images } from './contract/images.js';
import type { Pools } from './contract/pools.js';
import type { Replicas } from './contract/replicas.js';
import type { Snapshots } from './contract/snapshots.js';
import type { Config } from './contract/specs.js';
import type { Transfers } from './contract/transfers.js';
import type { Volumes } from './contract/volumes.js';
import type { DriverUse } from './programs/driver-probe.js';
import type { OnProblem } from './programs/programs.js';

/** A storage driver that is usable on this host. It keeps no durable state outside its pools. */
export interface StorageDriver {
  readonly definition: StorageDriverDefinition;
  readonly version: string;
  readonly pools: Pools;
  readonly volumes: Volumes;
  readonly snapshots: Snapshots;
  readonly images: Images;
  readonly transfers: Transfers;
  /** Undefined: the driver has no format of its own. */
  readonly backups?: OptimizedBackups | undefined;
  /** Undefined: the driver's volumes cannot be replicated. */
  readonly replicas?: Replicas;
  /** Set if the definition has a `gateway`. Then `volumes`, `snapshots`, `images` and `transfers` throw a Fault `invalid`. */
  readonly buckets?: GatewayBuckets;
  /** Ends all background work before the daemon exits. Volumes and mounts stay. */
  stop(): Promise<void>;
}

/** What the daemon knows about a driver without running its tools. `registry.ts` lists one for each driver. */
export interface StorageDriverDefinition {
  readonly name: string;
  /** Reported in `storage_supported_drivers`: the driver's pools are on the network. */
  readonly remote: boolean;
  /** For the console's form for a new pool. */
  readonly guide: StorageDriverGuide;
  /** The driver's own keys. Each volume key is also accepted by pools, as `volume.KEY`. */
  readonly poolKeys: DriverKeys;
  readonly volumeKeys: DriverKeys;
  capabilities(config: Config): PoolCapabilities;
  /** The boolean key that makes a pool shared, if the operator decides that. Messages name it. */
  readonly sharedKey?: string;
  /** Set if the pools hold only buckets, which an S3 gateway serves. */
  readonly gateway?: GatewayDefinition;
  /** Explains why {@link load} found the driver unusable. */
  readonly requires?: HostRequirements;
  /** Checks for `incus admin doctor`. */
  probes?(use: DriverUse): Probes;
  /** @returns undefined when the host lacks the tools or the kernel module */
  load(options: DriverOptions): Promise<StorageDriver | undefined>;
}

export interface DriverKeys {
  readonly rules: Rules;
  /** A description for each rule. An entry may also replace that of a common key, or hide it with `undefined`. */
  readonly texts: KeyTexts;
}

/** What the daemon may rely on in a pool. Callers ask for these, and never for the driver's name. */
export interface PoolCapabilities {
  /** All cluster members see the same volumes. Cannot change after the pool is created. */
  readonly shared: boolean;
  /** Of a shared pool: only the member that a volume's row names can use it. Default: all members can. */
  readonly exclusive?: boolean;
  /** The pool holds only custom filesystem volumes, and the daemon keeps none of its own files there. */
  readonly onlyFileVolumes?: boolean;
  /** Of an exclusive pool: a new holder can stop the writes of a former one that does not let go. */
  readonly fences?: boolean;
  /** Of an exclusive pool: see `Volumes.borrow`. */
  readonly lendsDisks?: boolean;
  /** The pool itself knows which blocks of a disk have changed: see `Snapshots.mark`. */
  readonly tracksChanges?: boolean;
  /** A snapshot copies the data while the writers are frozen. */
  readonly copiesSnapshots?: boolean;
  /** A snapshot and a restore each copy the files into the pool's own file system, with reflinks if it has them. */
  readonly copiesFiles?: boolean;
  /** A volume of files can grow beyond its `size`. */
  readonly ignoresSizes?: boolean;
  /** Unpacked images stay in the pool, and instances are clones of them. */
  readonly cachesImages: boolean;
  /** The API lists cached images as volumes of the pool. */
  readonly listsImages: boolean;
}

export interface HostRequirements {
  readonly tools: readonly string[];
  /** How Incus quotes the name of a missing tool for this driver. Default: `"`. */
  readonly quote?: '"' | "'";
  readonly module?: string;
}

export interface DriverOptions {
  readonly clock: Clock;
  /** The native copier and its first arguments (`[…/incus-sidecar, 'copy']`). Undefined: `cp`, several times slower. */
  readonly copier: readonly [string, ...string[]] | undefined;
  /** Path of the native helper. */
  readonly sidecar: string;
  /** Called when background work fails. */
  readonly onProblem: OnProblem;
}
