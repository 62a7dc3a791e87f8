import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { conflict } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { forkCopiesOf } from '@incus/db/repositories/storage/fork-copies.js';
import type { Caller } from '../../core/access/caller.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';
import type { Step } from '../../core/changes/step.js';
import { StoreOf } from '../../core/store.port.js';
import { HeldVolumes } from '../custom-volumes/held-volumes.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { DependentRemoval } from './dependent-removal.js';

/** Deletes the volumes of a fork in shared pools with it. */
@Injectable()
export class ForkCopyRemoval {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(HeldVolumes) private readonly held: HeldVolumes,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(DependentRemoval) private readonly removal: DependentRemoval,
  ) {}

  /** @param work Deletes the instance, with these steps among its own. */
  async run(caller: Caller | undefined, fork: InstanceRecord, work: (steps: readonly Step[]) => Promise<void>): Promise<void> {
    const volumes = this.store.readNow((view) => forkCopiesOf(view, fork));
    if (volumes.length === 0) return work([]);
    // A move of the fork leaves them with their former holder.
    for (const volume of volumes.filter(({ nodeId }) => nodeId !== fork.nodeId)) {
      await this.held.activate(volume);
      await this.held.take(volume.id);
    }
    const requireUnchanged = async (tx: Tx): Promise<void> => {
      const owned = forkCopiesOf(tx, fork).filter(({ nodeId }) => nodeId === fork.nodeId);
      const changed = volumes.find(({ id }) => !owned.some((volume) => volume.id === id));
      if (changed !== undefined) throw conflict(`Volume ${quote(changed.name)} was changed during the deletion. Retry`);
    };
    const remove = async (): Promise<void> => work([{ rows: requireUnchanged }, ...(await this.removal.steps(caller, volumes))]);
    // The locks of dependent volumes are held already, so the wait needs a limit.
    await this.locks.runAll(volumes, remove, { urgent: 'delete', givesUp: true, timeoutMs: LOCK_TIMEOUT_MS });
  }
}
