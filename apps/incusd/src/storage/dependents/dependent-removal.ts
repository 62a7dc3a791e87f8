import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { deleteStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { volumeEvent } from '../custom-volumes/custom-volumes.js';
import { DaemonVolumes } from '../custom-volumes/daemon-storage-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { DependentLocks, type Owner } from './dependent-locks.js';
import type { Step } from '../../core/changes/step.js';

/** Deletes the dependent volumes of an instance with it. */
@Injectable()
export class DependentRemoval {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentLocks) private readonly locks: DependentLocks,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @param work Deletes the instance, with these steps among its own. */
  run(caller: Caller | undefined, owner: Owner, work: (steps: readonly Step[]) => Promise<void>): Promise<void> {
    return this.locks.hold(owner, { urgent: 'delete', givesUp: true }, async (dependents) => {
      const volumes = dependents.map(({ volume }) => volume);
      await work(await this.steps(caller, volumes));
    });
  }

  /** Call while holding the locks of the volumes. @throws Fault if one cannot be deleted */
  async steps(caller: Caller | undefined, volumes: readonly StorageVolumeRecord[]): Promise<Step[]> {
    for (const volume of volumes) await this.check(volume);
    return volumes.map((volume) => ({
      removes: [{ kind: 'volume-creation', volume }],
      async rows(tx) {
        await deleteStorageVolume(tx, volume.id);
        tx.emit(volumeEvent(caller, 'storage-volume-deleted', volume));
      },
    }));
  }

  /** For a volume of the default project that is to become dependent. @throws Fault `invalid` */
  refuseDaemonVolume(volume: Pick<StorageVolumeRecord, 'pool' | 'name'>): void {
    if (this.daemonVolumes.uses(volume)) throw invalid(`Volume ${quote(volume.name)} cannot be dependent because Incus itself uses it`);
  }

  private async check(volume: StorageVolumeRecord): Promise<void> {
    this.mounts.usable(volume.pool);
    if (this.daemonVolumes.uses(volume))
      throw invalid(`Dependent volume ${quote(volume.name)} is used by Incus itself. Unset "dependent" on its disk`);
    await this.foreign.check(volume, { action: 'delete' });
  }
}
