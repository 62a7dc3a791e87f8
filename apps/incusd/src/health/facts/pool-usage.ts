import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { PoolResources } from '@incus/drivers/storage/contract/pools.js';
import type { PoolFacts } from '../../member/member-facts.js';
import { KnownPools } from '../../storage/pools/known-pools.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import type { UsablePool } from '../../storage/core/usable-pool.js';
import { PROBE_MS } from './patience.js';
import { Probes } from './probes.js';

/** Pools that hang leave half of Node's threads to the rest of the daemon. */
const LANES = 2;

/** The usage of this member's storage pools. */
@Injectable()
export class PoolUsage {
  private readonly probes = new Probes<PoolResources>(LANES, PROBE_MS);

  constructor(
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  read(): Promise<PoolFacts[]> {
    const pools = [...this.known.byName().values()].filter((pool) => pool.status !== 'Pending' && pool.localStatus !== undefined);
    return Promise.all(pools.map(async ({ id, name, driver }) => ({ name, driver, usage: await this.usageOf(id, name) })));
  }

  private async usageOf(id: number, name: string): Promise<PoolFacts['usage']> {
    let pool: UsablePool;
    try {
      pool = this.mounts.usable(name);
    } catch (error) {
      const reason = error instanceof Fault ? error.detail['reason'] : undefined;
      return { state: 'failed', reason: typeof reason === 'string' ? reason : messageOf(error) };
    }
    return this.probes.run(`${id} ${name}`, () => pool.driver.pools.resources(pool.spec));
  }
}
