import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { quote } from '@incus/api/values/go-text.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { type StorageVolumeRecord, updateStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View, Tx } from '@incus/db/store/store.js';
import { COPIED_KEY } from '@incus/drivers/storage/config/volume-config.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { type Caller, link } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { findVolume, volumeEvent } from './custom-volumes.js';
import { DaemonVolumes } from './daemon-storage-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { addressOf, type NamedVolume, refOf, volumeType, requireCustom } from '../core/volume-names.js';
import { VolumeLocks } from './volume-locks.js';
import { adviceOnUsers, isUsedByRunning, requireNoSavedUser } from '../core/volume-users.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { effect, shownVolume } from '../../core/changes/participant.js';

/** Empties a custom volume. It keeps its configuration, backups and users. After a crash it has all of its content or none. */
@Injectable()
export class VolumeRebuildService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @throws Fault before an operation is created */
  async begin(caller: Caller, named: NamedVolume): Promise<Operation> {
    if (volumeType(named.type) !== 'custom') throw invalid(`Storage volumes of type ${quote(named.type)} cannot be rebuilt`);
    const volume = await this.store.read((view) => this.checked(view, caller, named));
    return this.operations.begin(caller, {
      description: 'Rebuilding storage volume',
      project: caller.project,
      resources: { storage_volumes: [link(caller.project, ...addressOf(named))] },
      run: (_operation, signal) => this.locks.run(volume, () => this.rebuild(caller, named, signal)),
    });
  }

  /** @throws Fault as the rebuild would */
  async plan(caller: Caller, named: NamedVolume): Promise<ChangeEffect[]> {
    requireCustom(named);
    const volume = await this.store.read((view) => this.checked(view, caller, named));
    const others = this.changes.effectsOf({ kind: 'volume', action: 'restore', object: volume, caller });
    return [effect('replace', 'volume', shownVolume(volume), 'it becomes empty'), ...others];
  }

  private async rebuild(caller: Caller, named: NamedVolume, signal: AbortSignal): Promise<void> {
    const volume = await this.store.read((view) => this.checked(view, caller, named));
    const { driver, spec } = this.mounts.usable(volume.pool);
    const apply = (): Promise<void> => driver.volumes.empty(spec, { ...refOf(volume), config: volume.config }, signal);
    const rows = async (tx: Tx): Promise<void> => {
      const { id, description, config } = this.checked(tx, caller, named);
      const { [COPIED_KEY]: _copied, ...kept } = config;
      await updateStorageVolume(tx, id, { description, config: kept });
      tx.emit(volumeEvent(caller, 'storage-volume-updated', volume));
    };
    await this.changes.runFor({ kind: 'volume', action: 'restore', object: volume, caller }, [
      { records: [{ kind: 'volume-restore', volume }], apply, rows },
    ]);
  }

  private checked(view: View, caller: Caller, named: NamedVolume): StorageVolumeRecord {
    const memberId = this.mounts.memberId(view);
    const volume = findVolume(view, memberId, caller.project, named);
    if ((volume.nodeId ?? memberId) !== memberId)
      throw invalid(`The volume is on cluster member ${quote(findNodeById(view, volume.nodeId ?? 0)?.name ?? '')}`);
    if (volume.contentType === 'iso') throw invalid('ISO volumes cannot be rebuilt');
    if (this.daemonVolumes.uses(volume)) throw invalid('Volume is used by Incus itself and cannot be rebuilt');
    if (listVolumeSnapshots(view, volume.id).length > 0) throw invalid('Cannot rebuild custom volume with snapshots');
    requireNoSavedUser(view, volume);
    if (isUsedByRunning(view, volume))
      throw invalid(`Cannot rebuild custom volume used by running instances${adviceOnUsers(view, volume)}`, coded('in-use'));
    return volume;
  }
}
