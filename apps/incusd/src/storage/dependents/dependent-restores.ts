import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Dependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { findVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { snapshotRef } from '../custom-volumes/volume-snapshot-render.js';
import { DependentLocks, type Owner } from './dependent-locks.js';
import { countedSizeStep } from '../core/counted-size.js';
import type { Step } from '../../core/changes/step.js';
import type { RestoredSnapshot } from '../../core/changes/participant.js';

type Snapshot = Pick<InstanceSnapshotRecord, 'name' | 'devices'>;

/** Restores the dependent volumes of an instance with it: all or none, also after a crash. */
@Injectable()
export class DependentRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentLocks) private readonly locks: DependentLocks,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** Call before the instance is stopped. @throws Fault if a volume cannot be restored */
  async check(owner: Owner, snapshot: Snapshot): Promise<void> {
    for (const volume of restoredWith(snapshot, this.locks.of(owner))) {
      if (this.store.readNow((view) => findVolumeSnapshot(view, volume.id, snapshot.name)) === undefined)
        throw invalid(
          `Dependent volume ${quote(volume.name)} has no snapshot ${quote(snapshot.name)}. Unset "dependent" on its disk to restore without it`,
        );
      await this.foreign.check(volume, { action: 'restore', snapshot: snapshot.name });
    }
  }

  /** @param work Restores the instance, with these steps among its own. */
  run(owner: Owner, restore: RestoredSnapshot, work: (steps: readonly Step[]) => Promise<void>): Promise<void> {
    return this.locks.hold(owner, { urgent: 'restore' }, async (dependents) => {
      const volumes = restoredWith(restore.snapshot, dependents);
      await work(volumes.flatMap((volume) => this.steps(owner, volume, restore)));
      for (const volume of volumes) await reconcileVolumeSize(this.store, this.mounts.usable(volume.pool), volume);
    });
  }

  private steps(owner: Owner, volume: StorageVolumeRecord, { snapshot, generation, signal }: RestoredSnapshot): Step[] {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return [
      {
        records: [{ kind: 'volume-restore', volume, decidedBy: { instanceId: owner.id, generation } }],
        apply: () => driver.snapshots.restore(spec, snapshotRef(volume, snapshot.name), signal),
      },
      countedSizeStep(this.store, { driver, spec }, volume),
    ];
  }
}

/** A volume that was not dependent when the snapshot was taken keeps its content. */
export const restoredWith = ({ devices }: Snapshot, dependents: readonly Dependent[]): StorageVolumeRecord[] =>
  dependents.filter(({ device }) => isDependentDisk(devices[device])).map(({ volume }) => volume);
