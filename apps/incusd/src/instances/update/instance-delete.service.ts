import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  deleteInstance,
  findInstance,
  findInstanceById,
  type InstanceRecord,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { Caller } from '../../access/caller.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { instancePlace } from '../../storage/core/export-place.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { exportEvent } from '../../storage/exports/exports.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import type { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';
import { snapshotEvent } from '../listing/snapshot-render.js';

type Rows = (tx: Tx) => Promise<void>;

/** Deletes a stopped instance with its volume, snapshots, backups and dependent volumes. */
@Injectable()
export class InstanceDeleteService implements EphemeralRemover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @throws Fault before the operation is created */
  check(instance: InstanceRecord): void {
    if (this.runtime.isRunning(instance.id)) throw invalid('Instance is running');
    if (isTrue(instance.expandedConfig['security.protection.delete'])) throw invalid('Instance is protected');
  }

  async remove(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    await this.runtime.exclusive(instance.id, 'delete', async () => {
      if (this.store.readNow((view) => findInstance(view, instance.project, instance.name))?.id !== instance.id)
        throw new Fault('not-found', 'Instance not found');
      this.check(instance);
      await this.foreign.check(rootVolumeOf(instance), { action: 'delete' });
      await this.removeNow(caller, instance);
    });
  }

  /** Deletes an ephemeral instance. Called inside its turn, or after it stopped by itself. */
  async removeAfterStop(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    if (this.runtime.isRunning(instance.id)) return;
    // An ephemeral instance has no client that could act on a refusal.
    await this.foreign.check(rootVolumeOf(instance), { action: 'delete', setsAside: true });
    await this.removeNow(caller, instance);
  }

  /**
   * The row goes first: from then on the instance does not exist. If the daemon dies before the directory is gone, its
   * next start finds the intent and removes the directory.
   */
  private async removeNow(caller: Caller | undefined, given: InstanceRecord): Promise<void> {
    // A disk may have become dependent, or ceased to be, while the request waited.
    const instance = this.store.readNow((view) => findInstanceById(view, given.id)) ?? given;
    await this.volumes.removal.run(caller, instance, (deleteDependents) => this.removeWith(caller, instance, deleteDependents));
  }

  private async removeWith(caller: Caller | undefined, instance: InstanceRecord, deleteDependents: Rows): Promise<void> {
    const volume = rootVolumeOf(instance);
    const held = await this.devices.heldForDeletion(instance);
    const removeRow = (): Promise<void> =>
      Undo.run(async (undo) => {
        undo.add('restore the address reservations', () => Undo.run((inner) => this.devices.reserve(instance, inner)));
        await held.release();
        await this.removeRow(caller, instance, volume, deleteDependents);
      });
    await this.places.removal(volume, removeRow, async () => {
      await this.runtime.driver(instance.type).forget({ id: instance.id, key: volume.key });
      await this.volumes.remove(volume);
      await this.backups.removeAll(instancePlace(volume.key));
    });
    await held.detach();
  }

  private async removeRow(
    caller: Caller | undefined,
    instance: InstanceRecord,
    volume: InstanceVolume,
    deleteDependents: Rows,
  ): Promise<void> {
    await this.store.transaction(async (tx) => {
      const snapshots = listInstanceSnapshotNames(tx, instance.project, instance.name);
      for (const backup of instanceBackups.list(tx, instance.id))
        tx.emit(exportEvent(caller, BACKUP_EVENTS, 'deleted', instance, backup.name));
      await deleteInstance(tx, instance.id);
      await this.volumes.removeRow(tx, volume);
      await deleteDependents(tx);
      // Newest first, as Incus deletes them.
      for (const snapshot of snapshots.reverse()) tx.emit(snapshotEvent(caller, 'instance-snapshot-deleted', instance, snapshot));
      tx.emit(eventOf(caller, 'instance-deleted', instance));
    });
  }
}
