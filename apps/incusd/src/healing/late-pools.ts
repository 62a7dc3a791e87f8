import { Inject, Injectable } from '@nestjs/common';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { isOfInstance } from '../instances/intents/snapshot-recovery.js';
import { InstanceAutostart } from '../instances/startup/instance-autostart.js';
import { Log } from '../log.js';
import { HeldVolumes } from '../storage/custom-volumes/held-volumes.js';
import { PoolMounts } from '../storage/pools/pool-mounts.js';
import { notedVolume } from '../storage/custom-volumes/volume-notes.js';
import { VolumeTurns } from '../storage/custom-volumes/volume-turns.js';
import { StoreOf } from '../store.port.js';
import { IntentLog } from '../storage/core/intent-log.js';
import { SharedInstances } from './shared-instances.js';

/** After a power cut, Ceph or a shared disk may be ready later than the daemon. This repeats the steps of the start that needed the pool. */
@Injectable()
export class LatePools {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(VolumeTurns) private readonly turns: VolumeTurns,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(HeldVolumes) private readonly held: HeldVolumes,
    @Inject(SharedInstances) private readonly shared: SharedInstances,
    @Inject(InstanceAutostart) private readonly autostart: InstanceAutostart,
    @Log private readonly log: Log,
  ) {}

  start(stopping: AbortSignal): void {
    this.mounts.retryUnavailable((pool) => {
      this.catchUp(pool, stopping).catch((error: unknown) =>
        this.log.error({ err: error, pool }, 'could not start the instances of a pool'),
      );
    });
  }

  async catchUp(pool: string, stopping: AbortSignal): Promise<void> {
    if (stopping.aborted) return;
    await this.intents.recoverAgain(pool, (noted, work) =>
      this.inTurn(noted, work).catch((error: unknown) => this.log.error({ err: error, noted }, 'could not clean up after an interruption')),
    );
    this.held.releaseAll();
    await this.shared.follow();
    await this.autostart.startWithPool(pool, stopping);
  }

  private inTurn(noted: NotedIntent, work: () => Promise<void>): Promise<void> {
    // The recovery of `clear` takes the turn itself.
    if (noted.type === 'custom' && noted.kind !== 'clear') return this.turns.run(notedVolume(noted), work);
    const instance = isOfInstance(noted) ? this.store.readNow((view) => findInstance(view, noted.project, noted.name)) : undefined;
    return instance === undefined ? work() : this.runtime.exclusive(instance.id, 'restore', work);
  }
}
