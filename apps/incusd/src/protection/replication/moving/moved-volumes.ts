import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { refOf } from '../../../storage/core/volume-names.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { StoreOf } from '../../../core/store.port.js';
import { planOn } from '../core/own-plan.js';
import { LOCK_TIMEOUT_MS } from '../../../core/changes/lock-wait.js';

/** The custom volumes of an instance that is stopped for its move can be restored, and the target would not have that content. */
@Injectable()
export class MovedVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
  ) {}

  /** Runs `commit` while holding the locks of the volumes. @throws Fault `conflict` if one is busy, or was restored since `sinceMs` */
  async whileUnchanged(instances: readonly InstanceRecord[], sinceMs: number, commit: () => Promise<void>): Promise<void> {
    const volumes = this.store
      .readNow((view) => instances.flatMap(({ id, nodeId }) => planOn(view, id, nodeId).volumes))
      .filter(({ type }) => type === 'custom');
    const checkAndCommit = async (): Promise<void> => {
      for (const volume of volumes) {
        const { driver, spec } = this.mounts.usable(volume.pool);
        const replacedAtMs = (await driver.replicas?.replacedAtMs(spec, refOf(volume))) ?? 0;
        if (replacedAtMs >= sinceMs) throw conflict(`Volume "${volume.name}" was restored during the move of its instance`);
      }
      await commit();
    };
    await this.locks.runAll(volumes, checkAndCommit, { onlyReads: true, timeoutMs: LOCK_TIMEOUT_MS });
  }
}
