import { invalid } from '@incus/base/fault.js';
import { failure, probePrograms, warning } from '../../host/checks/host-check.js';
import type { DriverOptions, StorageDriver, StorageDriverDefinition } from '../driver.js';
import { runIfInstalled } from '../programs/programs.js';
import { bucketUrl, CLUSTER, POOL_KEYS, PREFIX } from './cephobject-keys.js';
import { CephObjectPools } from './cephobject-pools.js';
import { PROGRAM } from './radosgw-admin.js';
import { RadosgwBuckets } from './radosgw-buckets.js';
import { CEPHOBJECT_GUIDE } from '../ceph/ceph-guides.js';

/** Pools of buckets in Ceph's S3 gateway. */
export const CEPHOBJECT: StorageDriverDefinition = {
  name: 'cephobject',
  remote: true,
  guide: CEPHOBJECT_GUIDE,
  poolKeys: POOL_KEYS,
  volumeKeys: { rules: {}, texts: {} },
  capabilities: () => ({ shared: true, cachesImages: false, listsImages: false }),
  gateway: { locationKeys: [CLUSTER, PREFIX], urlOf: bucketUrl },
  requires: { tools: [PROGRAM] },
  probes: ({ name, isAvailable, isUsed }) => ({
    async [name]() {
      const tools = await probePrograms([PROGRAM], `Pools of the driver "${name}"`, isUsed ? failure : warning);
      if (tools.status !== 'ok' || isAvailable) return tools;
      return (isUsed ? failure : warning)('The driver was not usable when the daemon started', 'Restart incusd');
    },
  }),
  load,
};

async function load({ onProblem }: DriverOptions): Promise<StorageDriver | undefined> {
  const result = await runIfInstalled([PROGRAM, '--version'], onProblem);
  return result?.exitCode === 0 ? new CephObjectDriver(/^ceph version (\S+)/.exec(result.stdout)?.[1] ?? result.stdout.trim()) : undefined;
}

/** Every use of a volume fails at its first step, before anything is created. */
class CephObjectDriver implements StorageDriver {
  private readonly stopping = new AbortController();
  readonly definition = CEPHOBJECT;
  readonly pools = new CephObjectPools(this.stopping.signal);
  readonly buckets = new RadosgwBuckets(this.stopping.signal);

  constructor(readonly version: string) {}

  get volumes(): never {
    throw invalid('A storage pool of the driver "cephobject" holds only buckets. Use a different pool for instances, volumes and images');
  }

  get snapshots(): never {
    return this.volumes;
  }

  get images(): never {
    return this.volumes;
  }

  get transfers(): never {
    return this.volumes;
  }

  async stop(): Promise<void> {
    this.stopping.abort();
  }
}
