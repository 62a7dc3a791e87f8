import { isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { validatePoolConfig } from '../config/volume-config.js';
import type { PoolResources, Pools } from '../contract/pools.js';
import type { Config, PoolSpec, SnapshotRef } from '../contract/specs.js';
import { mkdir, rmdir } from '../../host/lanes/files.js';
import { CLUSTER, ENDPOINT, POOL_KEYS, PRISTINE, USER } from './cephobject-keys.js';
import { RadosgwAdmin } from './radosgw-admin.js';
import { INCUS_ADMIN } from './radosgw-buckets.js';

function requireEndpoint(config: Config): void {
  if (!config[ENDPOINT]) throw invalid(`"${ENDPOINT}" option is required`);
}

/** A pool is only a configuration and an empty directory, as in Incus. So the daemon starts without asking Ceph. */
export class CephObjectPools implements Pools {
  constructor(private readonly stopping: AbortSignal) {}

  validate(config: Config): void {
    validatePoolConfig(config, POOL_KEYS.rules);
  }

  async fillConfig({ config }: PoolSpec): Promise<Config> {
    requireEndpoint(config);
    return { [CLUSTER]: config[CLUSTER] || 'ceph', [USER]: config[USER] || 'admin' };
  }

  /** Only proves that this member can read the users of the gateway. */
  async create({ config }: PoolSpec): Promise<Config> {
    await new RadosgwAdmin(config, this.stopping).user(INCUS_ADMIN);
    return config;
  }

  async update({ config }: PoolSpec): Promise<void> {
    requireEndpoint(config);
  }

  async delete(pool: PoolSpec): Promise<void> {
    if (isTrue(pool.config[PRISTINE])) await this.removeIncusAdmin(pool.config);
    await this.abandon(pool);
  }

  async abandon({ path }: PoolSpec): Promise<void> {
    await ifPresent(rmdir(path));
  }

  async mount({ path }: PoolSpec): Promise<void> {
    await mkdir(path, { recursive: true, mode: 0o711 });
  }

  unmount(): Promise<void> {
    return Promise.resolve();
  }

  release(): Promise<void> {
    return Promise.resolve();
  }

  boundSnapshots(): Promise<SnapshotRef[]> {
    return Promise.resolve([]);
  }

  /** The gateway reports no capacity. Incus answers zeros too. */
  resources(): Promise<PoolResources> {
    return Promise.resolve({ space: { used: 0, total: 0 }, inodes: { used: 0, total: 0 } });
  }

  /** The user stays if it owns buckets: a different server may be creating one. */
  private async removeIncusAdmin(config: Config): Promise<void> {
    const admin = new RadosgwAdmin(config, this.stopping);
    const exists = async (): Promise<boolean> => (await admin.user(INCUS_ADMIN)) !== undefined;
    if ((await exists()) && (await admin.bucketsOf(INCUS_ADMIN)).length === 0) await admin.removeUser(INCUS_ADMIN);
  }
}
