import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { InstancePost } from '@incus/api/instances/instance.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import {
  findInstance,
  type InstanceRecord,
  patchInstanceConfig,
  renameInstance,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { Caller } from '../../access/caller.js';
import { instanceKey } from '../../access/qualified-names.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { instancePlace } from '../../storage/core/export-place.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { exportEvent } from '../../storage/exports/exports.js';
import { instanceOwner } from '../../storage/core/owner-key.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';
import { instanceById } from './instance-by-id.js';
import { ChangeRunner } from '../../changes/change-runner.js';

/** Renames a stopped instance with its volume, backups and DNS names. */
@Injectable()
export class InstanceRenameService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
  ) {}

  /** @throws Fault before the operation is created */
  check(instance: InstanceRecord, post: InstancePost): void {
    requireName(instanceNameError, post.name);
    if (this.runtime.isRunning(instance.id)) throw invalid('Renaming of running instance not allowed');
    this.store.readNow((view) => requireFreeName(view, instance, post.name));
  }

  /** Waits for running backups, because their files are named after the instance. */
  async rename(caller: Caller, given: InstanceRecord, newName: string): Promise<void> {
    await this.backups.exclusive(instanceOwner(given.id), () => this.renameNow(caller, given, newName));
  }

  private async renameNow(caller: Caller, given: InstanceRecord, newName: string): Promise<void> {
    await this.runtime.exclusive(given.id, 'rename', async () => {
      const instance = await this.store.read((view) => instanceById(view, given.id));
      if (this.runtime.isRunning(instance.id)) throw invalid('Renaming of running instance not allowed');
      const volume = rootVolumeOf(instance);
      const cloudInitId = randomUUID();
      const newKey = instanceKey(instance.project, newName);
      const reserve = async (undo: Undo): Promise<void> => {
        this.store.readNow((view) => requireFreeName(view, instance, newName));
        undo.add('restore the address reservations', () => Undo.run((inner) => this.devices.reserve(instance, inner)));
        await this.devices.reserve({ ...instance, name: newName }, undo);
      };
      const rows = async (tx: Tx): Promise<void> => {
        requireFreeName(tx, instance, newName);
        await renameInstance(tx, instance.id, newName);
        await this.volumes.renameRow(tx, volume, newName);
        await instanceBackups.followOwner(tx, instance.id, newName);
        for (const backup of instanceBackups.list(tx, instance.id)) {
          const context = { old_name: `${instance.name}/${backup.name}` };
          tx.emit(exportEvent(caller, BACKUP_EVENTS, 'renamed', { ...instance, name: newName }, backup.name, context));
        }
        patchInstanceConfig(tx, instance.id, {
          'volatile.apply_template': instance.config['volatile.apply_template'] ?? 'rename',
          // A new instance ID makes cloud-init run again.
          'volatile.cloud-init.instance-id': cloudInitId,
        });
        tx.emit(eventOf(caller, 'instance-renamed', { project: instance.project, name: newName }, { old_name: instance.name }));
      };
      await this.changes.run([
        { apply: reserve },
        { records: [{ kind: 'instance-rename', volume, newName }], apply: () => this.volumes.rename(volume, newName, newKey), rows },
        { apply: () => this.backups.follow(instancePlace(volume.key), instancePlace(newKey)) },
      ]);
      // The reservations under the old name are released last, when the rename can no longer fail.
      await this.devices.release(instance);
      await this.devices.reattach(instance, { ...instance, name: newName });
    });
  }
}

function requireFreeName(view: View, { project }: InstanceRecord, name: string): void {
  if (findInstance(view, project, name) !== undefined) throw conflict(`Name "${name}" already in use`);
}
