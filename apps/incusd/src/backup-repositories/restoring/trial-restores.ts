import { randomBytes } from 'node:crypto';
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findInstance, getInstance, listInstanceNames } from '@incus/db/repositories/instances/instances.repository.js';
import { getProfile, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { InstancePowerService } from '../../instances/lifecycle/instance-power.service.js';
import { PLAIN_START } from '../../instances/lifecycle/power-actions.js';
import { InstanceDeleteService } from '../../instances/update/instance-delete.service.js';
import { StoreOf } from '../../store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { BackupRestores, type RestoreWork } from './backup-restores.js';
import { asTrial } from './trial-instance.js';

/** An init that cannot run ends within this time. */
const MUST_RUN_MS = 2_000;

/** Restores a backup into a scratch instance, starts it, and deletes it. A file with its random name outlives a crash. */
@Injectable()
export class TrialRestores {
  private readonly underway = new Set<string>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Settings.token) private readonly settings: Settings,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(InstanceDeleteService) private readonly deletion: InstanceDeleteService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  /** In the caller's project, on this member. @throws Fault when a step fails */
  async try(caller: Caller, found: FoundBackup, work: RestoreWork): Promise<void> {
    const name = `trial-${randomBytes(8).toString('hex')}`;
    this.underway.add(name);
    try {
      await mkdir(this.folder, { recursive: true, mode: 0o700 });
      await writeFile(join(this.folder, name), '', { flush: true });
      await this.restores.restore(caller, found, { name, pool: '' }, work, (described) => this.isolated(caller, described));
      const instance = await this.store.read((view) => getInstance(view, caller.project, name));
      if (isStartProtected(instance)) return work.progress.say(`Not starting the copy of ${found.backup.name}: it has start protection`);
      work.progress.say(`Starting a copy of ${found.backup.name}`);
      await this.power.apply(caller, instance, PLAIN_START, work.signal);
      if (await this.runtime.untilStopped(instance.id, MUST_RUN_MS))
        throw new Fault('internal', 'The restored instance stopped right after its start');
    } finally {
      await this.remove(caller, name).finally(() => this.underway.delete(name));
    }
  }

  /** Deletes the scratch instances that a crash or a failure has left. */
  async sweep(): Promise<void> {
    for (const name of (await ifPresent(readdir(this.folder))) ?? []) if (!this.underway.has(name)) await this.remove(undefined, name);
  }

  private isolated({ project }: Caller, described: DescribedBackup): DescribedBackup {
    return this.store.readNow((view) => {
      const home = effectiveProject(view, project, 'profiles');
      const names = described.config.container.profiles.filter((name) => profileExists(view, home, name));
      return asTrial(
        described,
        names.map((name) => getProfile(view, home, name)),
      );
    });
  }

  private async remove(caller: Caller | undefined, name: string): Promise<void> {
    const instance = await this.store.read((view) => {
      const found = listInstanceNames(view, undefined).find((one) => one.name === name);
      return found && findInstance(view, found.project, name);
    });
    if (instance !== undefined) {
      const kill = { ...PLAIN_START, action: 'stop', force: true };
      if (this.runtime.isRunning(instance.id)) await this.power.apply(caller, instance, kill, new AbortController().signal);
      await this.deletion.remove(caller, instance);
    }
    await rm(join(this.folder, name), { force: true });
  }

  private get folder(): string {
    return join(this.settings.paths.dir, 'backup-trials');
  }
}
