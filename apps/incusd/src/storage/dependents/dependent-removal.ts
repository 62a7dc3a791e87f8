import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { deleteStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { ExportFiles } from '../exports/export-files.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { nested } from '../core/nested.js';
import { removeWithSnapshots, volumeEvent } from '../custom-volumes/custom-volumes.js';
import { DaemonVolumes } from '../custom-volumes/daemon-storage-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf, volumePlace } from '../core/volume-names.js';
import { VolumeNotes } from '../custom-volumes/volume-notes.js';
import { DependentTurns, type Owner } from './dependent-turns.js';

/** Deletes the dependent volumes of an instance with it. */
@Injectable()
export class DependentRemoval {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentTurns) private readonly turns: DependentTurns,
    @Inject(VolumeNotes) private readonly notes: VolumeNotes,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @param work Deletes the instance, and calls `deleteRows` in the same transaction. The files follow, or at the next start. */
  run(caller: Caller | undefined, owner: Owner, work: (deleteRows: (tx: Tx) => Promise<void>) => Promise<void>): Promise<void> {
    return this.turns.hold(owner, { urgent: 'delete' }, async (dependents) => {
      const volumes = dependents.map(({ volume }) => volume);
      for (const volume of volumes) await this.check(volume);
      const deleteRows = async (tx: Tx): Promise<void> => {
        for (const volume of volumes) {
          await deleteStorageVolume(tx, volume.id);
          tx.emit(volumeEvent(caller, 'storage-volume-deleted', volume));
        }
      };
      const around = (volume: StorageVolumeRecord, inner: () => Promise<void>): Promise<void> =>
        this.notes.removal(volume, async () => {
          await inner();
          await this.backups.removeAll(volumePlace(volume));
          await removeWithSnapshots(this.mounts.usable(volume.pool), refOf(volume));
        });
      await nested(volumes, around, () => work(deleteRows));
    });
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
