import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Dependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { findVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../store.port.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { nested } from '../core/nested.js';
import { requireCountedSize } from '../core/counted-size.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf } from '../core/volume-names.js';
import { type NotedRestore, VolumeNotes } from '../custom-volumes/volume-notes.js';
import { snapshotRef } from '../custom-volumes/volume-snapshot-render.js';
import { DependentTurns, type Owner } from './dependent-turns.js';

type Snapshot = Pick<InstanceSnapshotRecord, 'name' | 'devices'>;

export interface RestoreSteps {
  /** Call before the commit of the new generation ID. */
  readonly restore: (undo: Undo, signal: AbortSignal) => Promise<void>;
  /** Call right after the commit. */
  readonly committed: () => void;
}

/** Restores the dependent volumes of an instance with it: all or none, also after a crash. */
@Injectable()
export class DependentRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentTurns) private readonly turns: DependentTurns,
    @Inject(VolumeNotes) private readonly notes: VolumeNotes,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** Call before the instance is stopped. @throws Fault if a volume cannot be restored */
  async check(owner: Owner, snapshot: Snapshot): Promise<void> {
    for (const volume of restoredWith(snapshot, this.turns.of(owner))) {
      if (this.store.readNow((view) => findVolumeSnapshot(view, volume.id, snapshot.name)) === undefined)
        throw invalid(
          `Dependent volume ${quote(volume.name)} has no snapshot ${quote(snapshot.name)}. Unset "dependent" on its disk to restore without it`,
        );
      await this.foreign.check(volume, { action: 'restore', snapshot: snapshot.name });
    }
  }

  /** @param work Restores the instance. */
  run(
    owner: Owner,
    { snapshot, generation }: { readonly snapshot: Snapshot; readonly generation: string },
    work: (steps: RestoreSteps) => Promise<void>,
  ): Promise<void> {
    return this.turns.hold(owner, { urgent: 'restore' }, (dependents) => {
      const volumes = restoredWith(snapshot, dependents);
      const value = JSON.stringify({ instanceId: owner.id, generation } satisfies NotedRestore);
      const around = (volume: StorageVolumeRecord, inner: () => Promise<void>): Promise<void> =>
        this.notes.withInstance(volume, { kind: 'restore', value }, async () => {
          const pool = this.mounts.usable(volume.pool);
          await inner();
          await pool.driver.volumes.finishRestore(pool.spec, refOf(volume));
          await reconcileVolumeSize(this.store, pool, volume);
        });
      const steps: RestoreSteps = {
        restore: (undo, signal) => this.restore(volumes, snapshot.name, undo, signal),
        committed: () => {
          for (const volume of volumes) this.notes.commitRestore(volume);
        },
      };
      return nested(volumes, around, () => work(steps));
    });
  }

  private async restore(volumes: readonly StorageVolumeRecord[], name: string, undo: Undo, signal: AbortSignal): Promise<void> {
    for (const volume of volumes) {
      const { driver, spec } = this.mounts.usable(volume.pool);
      await driver.snapshots.restore(spec, snapshotRef(volume, name), signal);
      undo.add('restore the previous content of a volume', () => driver.volumes.undoRestore(spec, refOf(volume)));
      await requireCountedSize(this.store, volume, driver.volumes.path(spec, refOf(volume)));
    }
  }
}

/** A volume that was not dependent when the snapshot was taken keeps its content. */
const restoredWith = ({ devices }: Snapshot, dependents: readonly Dependent[]): StorageVolumeRecord[] =>
  dependents.filter(({ device }) => isDependentDisk(devices[device])).map(({ volume }) => volume);
