import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances.repository.js';
import type { CopiedVolume, ReplicaRecord } from '@incus/db/repositories/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { MoveCleanup } from '../../instances/migration/move/move-cleanup.js';
import { SpecBuilder } from '../../instances/spec/spec-builder.js';
import { InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { PoolMounts } from '../../storage/pool-mounts.js';
import { StoreOf } from '../../store.port.js';
import { asItLeft, endFormerGuest } from '../core/former-guest.js';
import { DIVERGED, snapshotLabel, VolumeTrees } from '../core/volume-trees.js';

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

  /** Must be called inside the row's turn. */
  async run(row: ReplicaRecord): Promise<void> {
    const all = row.volumes.filter(({ pool }) => this.mounts.names.includes(pool));
    const left: (readonly [VolumeTrees, CopiedVolume])[] = [];
    for (const volume of all) {
      const trees = new VolumeTrees(this.mounts.usable(volume.pool), row.key, volume);
      // A new volume of this member may have the name by now.
      if ((await trees.isLiveHere()) && trees.pool.storedVolume?.(trees.live) === undefined) left.push([trees, volume]);
    }
    const instance = this.store.readNow((view) => findInstanceById(view, row.instanceId ?? 0));
    if (instance !== undefined && row.state === 'diverged' && left.some(([, { type }]) => type !== 'custom')) {
      await endFormerGuest(this.runtime, this.specs, instance, row.volumes);
      await this.cleanup.afterDeparture({ instance: asItLeft(instance, row.volumes) });
    }
    await this.runtime.untilFree(row.instanceId ?? 0);
    for (const [trees, volume] of left) await this.demote(trees, volume, row.state === 'diverged' ? DIVERGED : row.mark);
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
