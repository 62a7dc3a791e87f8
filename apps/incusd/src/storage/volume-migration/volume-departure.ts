import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { StoreOf } from '../../core/store.port.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { DaemonVolumes } from '../custom-volumes/daemon-storage-volumes.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';

/** The source's end of a volume's move to a different member. The target commits the move, and then the files here are removed. */
@Injectable()
export class VolumeDeparture {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** Also before the operation begins: the target cannot read a refusal that comes in place of the offer. @throws Fault */
  async check(volume: StorageVolumeRecord): Promise<void> {
    if (this.daemonVolumes.isExactly(volume)) throw invalid(`Volume ${quote(volume.name)} is used by Incus itself and cannot be moved`);
    await this.foreign.check(volume, { action: 'move' });
  }

  /** @param send Ends when the target has reported its outcome. */
  run(volume: StorageVolumeRecord, send: () => Promise<void>): Promise<void> {
    const locked = async (): Promise<void> => {
      if ((await this.store.read((view) => findStorageVolume(view, volume)))?.id !== volume.id)
        throw conflict('The volume was changed during the request; try again');
      await this.check(volume);
      await this.changes.run([{ removes: [{ kind: 'volume-creation', volume }] }], () => this.handOver(volume, send));
    };
    return this.locks.run(volume, locked, { urgent: 'move' });
  }

  /** The row decides: the target may have committed although its report was lost. */
  private async handOver(volume: StorageVolumeRecord, send: () => Promise<void>): Promise<void> {
    const [sent] = await Promise.allSettled([send()]);
    const isHere = (view: View): boolean => findStorageVolume(view, volume) !== undefined;
    const hasStayed = await this.store.read(isHere).catch((cause: unknown) => {
      throw new Fault('unknown-outcome', `Volume ${quote(volume.name)} may have moved. Check "incus storage volume list"`, {}, { cause });
    });
    if (hasStayed) throw sent.status === 'rejected' ? sent.reason : conflict(`The target did not take volume ${quote(volume.name)}`);
  }
}
