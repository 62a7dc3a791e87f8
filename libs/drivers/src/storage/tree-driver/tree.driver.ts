import type { OptimizedBackups } from '../contract/backups.js';
import type { Images } from '../contract/images.js';
import type { Pools } from '../contract/pools.js';
import type { Replicas } from '../contract/replicas.js';
import type { Snapshots } from '../contract/snapshots.js';
import type { PoolSpec } from '../contract/specs.js';
import type { Transfers } from '../contract/transfers.js';
import type { Volumes } from '../contract/volumes.js';
import type { DriverOptions, StorageDriver, StorageDriverDefinition } from '../driver.js';
import { ContentCheck } from '../layout/content-check.js';
import type { TreeBackEnd } from '../trees/back-end.js';
import { OpenPools } from './open-pools.js';
import { TreeImages } from './tree-images.js';
import type { NativeStreams, TreeParts } from './tree-parts.js';
import { TreePools } from './tree-pools.js';
import { TreeReplicas } from './tree-replicas.js';
import { TreeRestores } from './tree-restores.js';
import { TreeSnapshots } from './tree-snapshots.js';
import { TreeStaging } from './tree-staging.js';
import { TreeTransfers } from './tree-transfers.js';
import { TreeVolumes } from './tree-volumes.js';
import { VolumeFileServers } from './volume-file-servers.js';

/**
 * Implements the storage contracts on a back end whose volumes, snapshots and unpacked images are trees: directories, subvolumes,
 * datasets or logical volumes. Pools have the layout of stock Incus, plus `.staging`, `.trash` and `.former`.
 */
export class TreeDriver implements StorageDriver {
  readonly version: string;
  readonly pools: Pools;
  readonly volumes: Volumes;
  readonly snapshots: Snapshots;
  readonly images: Images;
  readonly transfers: Transfers;
  readonly backups: OptimizedBackups | undefined;
  readonly replicas: Replicas;
  private readonly parts: TreeParts;

  constructor(
    readonly definition: StorageDriverDefinition,
    backEnd: TreeBackEnd,
    { sidecar, onProblem }: Pick<DriverOptions, 'sidecar' | 'onProblem'>,
    createStreams?: (parts: TreeParts) => NativeStreams,
  ) {
    const pools = new OpenPools(backEnd, onProblem);
    const staging = new TreeStaging(pools);
    const files = new VolumeFileServers(sidecar);
    const check = new ContentCheck(sidecar);
    const restores = new TreeRestores(pools, staging, files, check);
    this.parts = { definition, backEnd, pools, staging, restores, files, check, sidecar };
    const streams = createStreams?.(this.parts);
    this.version = backEnd.version;
    this.pools = new TreePools(this.parts);
    this.volumes = new TreeVolumes(this.parts);
    this.snapshots = new TreeSnapshots(this.parts);
    this.images = new TreeImages(this.parts);
    this.transfers = new TreeTransfers(this.parts, this.volumes, streams);
    this.backups = streams?.backups;
    this.replicas = new TreeReplicas(this.parts, streams?.replicas, onProblem);
  }

  /** Using a pool afterwards starts its background work again. */
  async stop(): Promise<void> {
    const { pools, files } = this.parts;
    // Side by side: a stalled pool must not keep the others open.
    await Promise.all(pools.paths.map((path) => files.end(path).then(() => pools.close(path))));
  }

  /** Resolves when the pool has no background work left. For tests and benchmarks. */
  async settled(pool: PoolSpec): Promise<void> {
    const { images, spares, trash } = await this.parts.pools.open(pool);
    await images.settled();
    await spares?.settled();
    await trash?.emptied();
  }
}
