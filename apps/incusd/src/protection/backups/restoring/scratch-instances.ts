import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { listSeriesHolders } from '@incus/db/repositories/backups/backup-series.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { daemonIn } from '../../../core/access/caller.js';
import { Settings } from '../../../core/config/settings.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { InstancePowerService } from '../../../instances/lifecycle/instance-power.service.js';
import { PLAIN_START } from '../../../instances/lifecycle/power-actions.js';
import { InstanceDeleteService } from '../../../instances/update/instance-delete.service.js';
import { StorageVolumesService } from '../../../storage/custom-volumes/storage-volumes.service.js';
import { StoreOf } from '../../../core/store.port.js';
import { isScratch } from '../core/subjects.js';
import { readdir, rm } from '@incus/drivers/host/lanes/files.js';

/** Deletes scratch instances with their volumes. */
@Injectable()
export class ScratchInstances {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Settings.token) private readonly settings: Settings,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(InstanceDeleteService) private readonly deletion: InstanceDeleteService,
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  /** Deletes those that release 0.3.0 has left with a marker file. One that is protected against deletion must not keep the others. */
  async sweep(): Promise<void> {
    const failures: unknown[] = [];
    for (const name of (await ifPresent(readdir(this.folder))) ?? [])
      await this.remove(name).catch((error: unknown) => failures.push(error));
    if (failures.length > 0) throw failures[0];
  }

  async remove(name: string): Promise<void> {
    const left = async (kind: string) =>
      (await this.store.read(listSeriesHolders)).filter((one) => one.kind === kind && isScratch(one) && one.name.startsWith(name));
    for (const { id } of (await left('instance')).toSorted((a, b) => b.id - a.id)) {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      if (instance === undefined) continue;
      const kill = { ...PLAIN_START, action: 'stop', force: true };
      if (this.runtime.isRunning(id)) await this.power.apply(undefined, instance, kill, new AbortController().signal);
      await this.deletion.remove(undefined, instance);
    }
    for (const volume of await left('volume')) await this.volumes.remove(daemonIn(volume.project), { ...volume, type: 'custom' });
    await rm(join(this.folder, name), { force: true });
  }

  private get folder(): string {
    return join(this.settings.paths.dir, 'backup-trials');
  }
}
