import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { StorageVolume, StorageVolumePut } from '@incus/api/storage/storage-volume.js';
import { type StorageVolumeRecord, updateStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { diskBytesOf } from '@incus/drivers/disk/disk-file.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { findVolume, volumeEvent } from './custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { type NamedVolume, refOf } from '../core/volume-names.js';
import { VolumeLocks } from './volume-locks.js';
import { AttachedDisks } from '../core/attached-disks.port.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { StorageVolumesService } from './storage-volumes.service.js';
import { checkVolumeChange } from './volume-checks.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { requireFitToDepend } from '../core/dependent-rules.js';
import { isSame } from '@incus/api/devices/option-checks.js';
import { warnOfIdleSchedule } from '../snapshots/idle-schedules.js';

/** Changes the configuration, size and description of a volume. */
@Injectable()
export class VolumeUpdateService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @AttachedDisks private readonly attached: AttachedDisks,
  ) {}

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async update(caller: Caller, named: NamedVolume, change: (current: StorageVolume) => StorageVolumePut): Promise<void> {
    const { driver, spec } = this.mounts.usable(named.pool);
    const checked = (view: View): { readonly volume: StorageVolumeRecord; readonly put: StorageVolumePut } => {
      const volume = findVolume(view, this.mounts.memberId(view), caller.project, named);
      const shown = this.volumes.render(caller, view, volume);
      const put = change(shown);
      const isDependent = isTrue(shown.config['dependent']);
      if (changesDependent(shown, put)) throw invalid('dependent cannot be changed here. Change it on the disk of the instance');
      if (isDependent) requireFitToDepend(view, this.mounts.memberId(view), { ...volume, config: put.config });
      checkVolumeChange(view, { driver, mounts: this.mounts }, volume, put);
      return { volume, put };
    };
    const { volume: known } = await this.store.read(checked);
    const work = async (undo: Undo): Promise<void> => {
      const { volume, put } = await this.store.read(checked);
      if (volume.type !== 'image') {
        await driver.volumes.update(spec, { ...refOf(volume), config: put.config }, volume.config);
        undo.add('restore the volume settings', () => driver.volumes.update(spec, { ...refOf(volume), config: volume.config }, put.config));
      }
      if ((volume.config['size'] ?? '') !== (put.config['size'] ?? '')) {
        if (volume.type === 'custom' && volume.contentType === 'block') {
          if (diskBytesOf(put.config) > diskBytesOf(volume.config) || !volume.config['size']) await this.attached.requireResizable(volume);
          // A disk keeps its new size, whatever happens afterwards.
          await driver.volumes.setSize(spec, { ...refOf(volume), config: { size: String(diskBytesOf(put.config)) } });
          undo.add('record the new size', () => reconcileVolumeSize(this.store, { driver, spec }, volume));
          for (const warning of await this.attached.announceSize(volume)) caller.warn?.(warning);
        } else {
          undo.add('restore the volume limit', () => driver.volumes.setSize(spec, { ...refOf(volume), config: volume.config }));
          await driver.volumes.setSize(spec, { ...refOf(volume), config: put.config });
        }
      }
      await this.store.transaction(async (tx) => {
        const again = checked(tx);
        await updateStorageVolume(tx, again.volume.id, again.put);
        tx.emit(volumeEvent(caller, 'storage-volume-updated', again.volume));
      });
      this.store.readNow((view) => warnOfIdleSchedule(view, caller, { ...volume, kind: 'volume', config: put.config }, volume.config));
    };
    await this.locks.run(known, () => Undo.run(work));
  }
}

/** A request may leave the derived key out, unless that is all it changes, as for `incus storage volume unset`. */
function changesDependent(shown: StorageVolume, { config, description }: StorageVolumePut): boolean {
  const isDependent = isTrue(shown.config['dependent']);
  if (config['dependent'] !== undefined) return isTrue(config['dependent']) !== isDependent;
  return isDependent && description === shown.description && isSame({ ...config, dependent: 'true' }, shown.config);
}
