import type { Probes } from '../../host/checks/host-check.js';
import { hasModule } from '../../host/checks/module-check.js';
import { cephVersion } from '../ceph/ceph-version.js';
import type { Images } from '../contract/images.js';
import type { Pools } from '../contract/pools.js';
import type { Snapshots } from '../contract/snapshots.js';
import type { PoolSpec } from '../contract/specs.js';
import type { Transfers } from '../contract/transfers.js';
import type { DriverOptions, StorageDriver, StorageDriverDefinition } from '../driver.js';
import { ContentCheck } from '../layout/content-check.js';
import { probeDriver } from '../programs/driver-probe.js';
import { runIfInstalled } from '../programs/programs.js';
import { VolumeFileServers } from '../tree-driver/volume-file-servers.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { CEPHFS_POOL_KEYS } from './cephfs-keys.js';
import { DRIVER_NAME, unsupported } from './cephfs-layout.js';
import type { CephfsParts } from './cephfs-parts.js';
import { CephfsPools } from './cephfs-pools.js';
import { CephfsSnapshots } from './cephfs-snapshots.js';
import { CephfsTransfers } from './cephfs-transfers.js';
import { CephfsVolumes } from './cephfs-volumes.js';
import { ContentChanges } from './content-changes.js';
import { MountedPools } from './mounted-pools.js';
import { NewTrees } from './new-trees.js';
import { CEPHFS_GUIDE } from '../ceph/ceph-guides.js';

const TOOLS = ['ceph', 'rbd', 'mount.ceph', 'setfattr', 'getfattr'];

/** Pools on CephFS, for custom filesystem volumes that all members mount at once. */
export const CEPHFS: StorageDriverDefinition = {
  name: DRIVER_NAME,
  remote: true,
  guide: CEPHFS_GUIDE,
  poolKeys: CEPHFS_POOL_KEYS,
  volumeKeys: { rules: {}, texts: {} },
  capabilities: () => ({ shared: true, onlyFileVolumes: true, cachesImages: false, listsImages: false }),
  requires: { tools: TOOLS, quote: "'", module: 'ceph' },
  probes: (use): Probes =>
    use.isUsed || use.isAvailable ? { cephfs: () => probeDriver(use, TOOLS, ['ceph', 'CEPH_FS', 'CephFS pools']) } : {},
  load: async (options) => {
    const version = await cephVersion(options.onProblem);
    if (version === undefined || (await runIfInstalled(['setfattr', '--version'], options.onProblem)) === undefined) return undefined;
    return (await hasModule('ceph', 'CEPH_FS')) ? cephfsDriver(version, options) : undefined;
  },
};

export const cephfsDriver = (version: string, options: DriverOptions): CephfsDriver => new CephfsDriver(version, options);

/** Not a `TreeDriver`: a snapshot of CephFS can neither be moved nor be made of a different directory. */
export class CephfsDriver implements StorageDriver {
  readonly definition = CEPHFS;
  readonly pools: Pools;
  readonly volumes: CephfsVolumes;
  readonly snapshots: Snapshots;
  readonly transfers: Transfers;
  readonly images: Images = { createVolume: () => Promise.reject(unsupported('instances')), delete: () => Promise.resolve() };
  private readonly parts: CephfsParts;

  constructor(
    readonly version: string,
    { clock, copier, sidecar, onProblem }: DriverOptions,
  ) {
    const pools = new MountedPools(onProblem);
    const changes = new ContentChanges(pools, sidecar, onProblem);
    const check = new ContentCheck(sidecar);
    const trees = new NewTrees(pools, changes, new TreeCopier(copier), check);
    this.parts = { pools, changes, trees, check, sidecar, servers: new VolumeFileServers(sidecar) };
    this.pools = new CephfsPools(this.parts, clock);
    this.volumes = new CephfsVolumes(this.parts);
    this.snapshots = new CephfsSnapshots(this.parts, this.volumes);
    this.transfers = new CephfsTransfers(this.parts, this.volumes);
  }

  async stop(): Promise<void> {
    const { pools, servers } = this.parts;
    for (const path of pools.paths) {
      pools.close(path);
      await servers.end(path);
    }
  }

  /** Resolves when the pool has no background work left. For tests. */
  async settled(pool: PoolSpec): Promise<void> {
    await (await this.parts.pools.open(pool)).staging.emptied();
  }
}
