import { Inject, Injectable } from '@nestjs/common';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { InstanceAutostart } from '../../instances/startup/instance-autostart.js';
import { Log } from '../../core/log.js';
import { HeldVolumes } from '../../storage/custom-volumes/held-volumes.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { SharedInstances } from './shared-instances.js';
import { Recovery } from '../../core/changes/recovery.js';

/** After a power cut, Ceph or a shared disk may be ready later than the daemon. This repeats the steps of the start that needed the pool. */
@Injectable()
export class LatePools {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(Recovery) private readonly recovery: Recovery,
    @Inject(HeldVolumes) private readonly held: HeldVolumes,
    @Inject(SharedInstances) private readonly shared: SharedInstances,
    @Inject(InstanceAutostart) private readonly autostart: InstanceAutostart,
    @Log private readonly log: Log,
  ) {}

  /** @param prepare Runs before the other steps. */
  start(stopping: AbortSignal, prepare: (pool: string) => Promise<void>): void {
    if (lanes.isOpen) this.followStalls(stopping);
    this.mounts.retryUnavailable((pool) => {
      prepare(pool)
        .then(() => this.catchUp(pool, stopping))
        .catch((error: unknown) => this.log.error({ err: error, pool }, 'could not start the instances of a pool'));
    });
  }

  async catchUp(pool: string, stopping: AbortSignal): Promise<void> {
    if (stopping.aborted) return;
    await this.recovery.ofPool(pool);
    this.held.releaseAll();
    await this.shared.follow();
    await this.autostart.startWithPool(pool, stopping);
  }

  /** The retries of what a stall has interrupted may be minutes apart at its end. */
  private followStalls(stopping: AbortSignal): void {
    const unwatch = lanes.watch(({ kind, name: pool, state }) => {
      if (kind !== 'pool' || state !== 'answering' || !this.mounts.isUsable(pool)) return;
      this.recovery.ofPool(pool).catch((err: unknown) => this.log.error({ err, pool }, 'could not complete the changes of a pool'));
    });
    stopping.addEventListener('abort', unwatch, { once: true });
  }
}
