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
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { exportEvent } from '../../storage/exports/exports.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import type { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { ChangeRunner, type Step } from '../../changes/change-runner.js';

/** Deletes a stopped instance with its volume, snapshots, backups and dependent volumes. */
@Injectable()
export class InstanceDeleteService implements EphemeralRemover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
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

  /** The row goes first: from then on the instance does not exist. */
  private async removeNow(caller: Caller | undefined, given: InstanceRecord): Promise<void> {
    // A disk may have become dependent, or ceased to be, while the request waited.
    const instance = this.store.readNow((view) => findInstanceById(view, given.id)) ?? given;
    const volume = rootVolumeOf(instance);
    await this.volumes.removal.run(caller, instance, async (dependents) => {
      const held = await this.devices.heldForDeletion(instance);
      const release = async (undo: Undo): Promise<void> => {
        undo.add('restore the address reservations', () => Undo.run((inner) => this.devices.reserve(instance, inner)));
        await held.release();
      };
      const own: Step = {
        removes: [{ kind: 'instance-creation', volume, instanceId: instance.id }],
        rows: (tx) => this.removeRows(tx, caller, instance),
      };
      await this.changes.run([{ apply: release }, own, ...dependents]);
      await held.detach();
    });
  }

  private async removeRows(tx: Tx, caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    const snapshots = listInstanceSnapshotNames(tx, instance.project, instance.name);
    for (const backup of instanceBackups.list(tx, instance.id))
      tx.emit(exportEvent(caller, BACKUP_EVENTS, 'deleted', instance, backup.name));
    await deleteInstance(tx, instance.id);
    await this.volumes.removeRow(tx, rootVolumeOf(instance));
    // Newest first, as Incus deletes them.
    for (const snapshot of snapshots.reverse()) tx.emit(snapshotEvent(caller, 'instance-snapshot-deleted', instance, snapshot));
    tx.emit(eventOf(caller, 'instance-deleted', instance));
  }
}
