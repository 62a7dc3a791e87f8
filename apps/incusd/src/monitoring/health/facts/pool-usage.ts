import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { PoolResources } from '@incus/drivers/storage/contract/pools.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import type { PoolFacts, StallFacts } from '../../../core/member/member-facts.js';
import { KnownPools } from '../../../storage/pools/known-pools.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import type { UsablePool } from '../../../storage/core/usable-pool.js';
import { PROBE_MS } from './patience.js';
import { Probes } from './probes.js';
import { StallWatch } from './stall-watch.js';

/** The usage of this member's storage pools. */
@Injectable()
export class PoolUsage {
  private readonly probes = new Probes<PoolResources>(Infinity, PROBE_MS);

  constructor(
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(StallWatch) private readonly watch: StallWatch,
  ) {}

  stalls(): StallFacts[] {
    return this.watch.read();
  }

  read(): Promise<PoolFacts[]> {
    const pools = [...this.known.byName().values()].filter((pool) => pool.status !== 'Pending' && pool.localStatus !== undefined);
    return Promise.all(pools.map(async ({ id, name, driver }) => ({ name, driver, usage: await this.usageOf(id, name) })));
  }

  private async usageOf(id: number, name: string): Promise<PoolFacts['usage']> {
    // A frozen file system still reports its usage.
    const silent = lanes.silent.find((lane) => lane.kind === 'pool' && lane.name === name);
    if (silent !== undefined) return { state: 'pending', ms: silent.silentMs };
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
