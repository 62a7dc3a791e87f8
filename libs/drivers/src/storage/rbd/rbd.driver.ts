import type { Probes } from '../../host/checks/host-check.js';
import { hasModule } from '../../host/checks/module-check.js';
import { cephVersion } from '../ceph/ceph-version.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { probeDriver } from '../programs/driver-probe.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { rbdBus } from './kernel-devices.js';
import { RbdBackEnd } from './rbd-back-end.js';
import { RBD_POOL_KEYS, RBD_VOLUME_KEYS } from './rbd-keys.js';
import { RBD_GUIDE } from '../ceph/ceph-guides.js';
import { isPresent } from '../../host/lanes/files.js';

const TOOLS = ['ceph', 'rbd', 'rados'];

/** Pools on Ceph's block devices, with the same images and snapshots as stock Incus. */
export const CEPH: StorageDriverDefinition = {
  name: 'ceph',
  remote: true,
  guide: RBD_GUIDE,
  poolKeys: RBD_POOL_KEYS,
  volumeKeys: RBD_VOLUME_KEYS,
  capabilities: () => ({
    shared: true,
    exclusive: true,
    fences: true,
    lendsDisks: true,
    tracksChanges: true,
    cachesImages: true,
    listsImages: true,
  }),
  requires: { tools: TOOLS, quote: "'", module: 'rbd' },
  probes: (use): Probes =>
    use.isUsed || use.isAvailable ? { ceph: () => probeDriver(use, TOOLS, ['rbd', 'BLK_DEV_RBD', 'Ceph pools']) } : {},
  load: async (options) => {
    const version = await cephVersion(options.onProblem);
    return version !== undefined && ((await isPresent(rbdBus())) || (await hasModule('rbd', 'BLK_DEV_RBD')))
      ? cephDriver(version, options)
      : undefined;
  },
};

export const cephDriver = (version: string, options: DriverOptions): TreeDriver =>
  new TreeDriver(CEPH, new RbdBackEnd(version, new TreeCopier(options.copier), options.onProblem), options);
