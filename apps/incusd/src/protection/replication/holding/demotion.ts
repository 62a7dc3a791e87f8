import { once } from 'node:events';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findFailover } from '@incus/db/repositories/replication/failovers.repository.js';
import { type CopiedVolume, isTakingBack, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Store } from '@incus/db/store/store.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { MoveCleanup } from '../../../instances/migration/move/move-cleanup.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { asItLeft, endFormerGuest } from '../core/former-guest.js';
import { DIVERGED, snapshotLabel, VolumeTrees } from '../core/volume-trees.js';

type Left = readonly [VolumeTrees, CopiedVolume];

const labelOf = ({ state, mark }: ReplicaRecord): string => (state === 'diverged' ? DIVERGED : mark);

/** Turns the volumes that an instance has left on this member into replica trees. Every step is safe to repeat. */
@Injectable()
export class Demotion {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(MoveCleanup) private readonly cleanup: MoveCleanup,
  ) {}

  /** Must be called while holding the row's lock. @param signal Ends the wait for the instance's lock, which a promotion may hold. */
  async run(row: ReplicaRecord, signal: AbortSignal): Promise<void> {
    const left = await this.release(row);
    signal.throwIfAborted();
    await Promise.race([this.runtime.untilFree(row.instanceId ?? 0), once(signal, 'abort')]);
    signal.throwIfAborted();
    for (const [trees, volume] of left) await this.demote(trees, volume, labelOf(row));
  }

  /** For an instance that has fallen back to these volumes. Must be called while holding the locks of the instance and of the row. */
  async beforePromotion(row: ReplicaRecord): Promise<void> {
    for (const [trees, volume] of await this.release(row)) await this.demote(trees, volume, labelOf(row));
  }

  /** @returns The volumes that are still here, after the guest that may have been using them has ended. */
  private async release(row: ReplicaRecord): Promise<Left[]> {
    const left: Left[] = [];
    for (const volume of row.volumes.filter(({ pool }) => this.mounts.names.includes(pool))) {
      const trees = new VolumeTrees(this.mounts.usable(volume.pool), row.key, volume);
      if ((await trees.isLiveHere()) && !this.isNameTaken(row, trees)) left.push([trees, volume]);
    }
    const instance = this.store.readNow((view) => findInstanceById(view, row.instanceId ?? 0));
    // A move cleans up by itself.
    const wasTaken = labelOf(row) === DIVERGED || this.store.readNow((view) => findFailover(view, row.instanceId ?? 0))?.at === row.since;
    if (instance !== undefined && wasTaken && left.some(([, { type }]) => type !== 'custom')) {
      await endFormerGuest(this.runtime, this.specs, instance, row.volumes);
      await this.cleanup.afterDeparture({ instance: asItLeft(instance, row.volumes) });
    }
    return left;
  }

  /** A new volume of this member may have the name by now. */
  private isNameTaken(row: ReplicaRecord, { pool, live, volume }: VolumeTrees): boolean {
    if (pool.storedVolume?.(live) === undefined) return false;
    return !isTakingBack(row) || this.store.readNow((view) => findStorageVolume(view, { ...volume, nodeId: row.nodeId }))?.id !== volume.id;
  }

  private async demote(trees: VolumeTrees, volume: CopiedVolume, label: string): Promise<void> {
    const { driver, replicas, pool, live } = trees;
    const { type } = volume;
    const hasTree = (await trees.find(label)) !== undefined;
    // The volume was demoted before, so this is a different one that is being created.
    if (hasTree && label === DIVERGED) return;
    if (type === 'container' || type === 'virtual-machine') await this.volumes.release({ ...volume, type, key: live.diskName });
    for (const name of await driver.snapshots.list(pool, live)) {
      const [snapshot, id] = [{ ...live, snapshot: name }, volume.snapshots.find((one) => one.name === name)?.id];
      if (id !== undefined && (await trees.find(snapshotLabel(id))) === undefined)
        await replicas.demote(pool, snapshot, trees.tree(snapshotLabel(id)));
      await driver.snapshots.delete(pool, snapshot);
    }
    // After a move by streams, the clone that was sent last has the same content, and is the base of the next stream.
    if (hasTree) await driver.volumes.delete(pool, live);
    else await replicas.demote(pool, live, trees.tree(label));
  }
}
