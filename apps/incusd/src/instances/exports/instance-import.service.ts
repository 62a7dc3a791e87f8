import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { holdsDisk } from '@incus/drivers/disk/disk-file.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import type { UploadWork } from '../../storage/exports/uploads.js';
import { type ArrivedExport, type RestoredVolume, unpackVolume } from '../../storage/exports/volume-archive.js';
import { PendingNames } from '../core/pending-names.js';
import { NewInstanceWriter } from '../create/new-instance-writer.js';
import { insertVolumeRows } from '../create/volume-rows.js';
import { KnownPaths } from '../lifecycle/start/known-paths.js';
import { type ImportOptions, type ImportPlan, ImportPlanner } from './import-planner.js';
import { LAYOUTS } from './instance-export-kind.js';
import { resourcesOf } from '../core/instance-resources.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { lstat } from '@incus/drivers/host/lanes/files.js';
import type { ArrivingVolume } from '../../storage/dependents/dependent-arrivals.js';

/** `POST /1.0/instances` with a backup as its body. */
@Injectable()
export class InstanceImportService {
  constructor(
    @Inject(ImportPlanner) private readonly planner: ImportPlanner,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(NewInstanceWriter) private readonly writer: NewInstanceWriter,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @Inject(KnownPaths) private readonly paths: KnownPaths,
  ) {}

  /** Validates an uploaded backup. @returns The work that unpacks it */
  async workFor(caller: Caller, file: string, options: ImportOptions): Promise<UploadWork> {
    const plan = await this.planner.plan(caller, file, options);
    const { project, name } = plan.instance;
    return {
      description: 'Restoring backup',
      project: project.name,
      resources: resourcesOf({ project: project.name, name }),
      failure: 'Create instance from backup',
      run: (signal) =>
        this.carryOut(
          caller,
          plan,
          (to) => unpackVolume(arrivedOf(plan, file), to, signal),
          signal,
          this.planner.dependentsIn(file, plan, signal),
        ),
      over: this.names.reserve(project.name, name),
    };
  }

  /** Imports a backup without snapshots whose files `fillOf` brings: those of the root disk, or of the volume of a dependent disk. */
  async createFrom(
    caller: Caller,
    backup: DescribedBackup,
    options: ImportOptions,
    fillOf: (device?: string) => Fill,
    signal: AbortSignal,
  ): Promise<void> {
    const plan = await this.planner.planDescribed(caller, backup, options);
    const release = this.names.reserve(plan.instance.project.name, plan.instance.name);
    const dependents = this.planner.dependentsFrom(plan, fillOf, signal);
    await this.carryOut(caller, plan, (to) => to.create(fillOf()), signal, dependents).finally(release);
  }

  private async carryOut(
    caller: Caller,
    plan: ImportPlan,
    unpack: (to: RestoredVolume) => Promise<void>,
    signal: AbortSignal,
    volumes: readonly ArrivingVolume[],
  ): Promise<void> {
    await this.writer.write(caller, plan, {
      dependents: { volumes },
      snapshots: plan.snapshots,
      makeVolume: (made) => unpack(this.restoredVolume(plan, made, signal)),
      insertVolumeRows: (tx) => insertVolumeRows(tx, plan, plan.volumeRows),
    });
    // It has had data in its host paths, so a start must not create them empty.
    if (plan.backup.config.container.lastUsedAt !== undefined) await this.paths.noteNamed(plan.instance.project.name, plan.instance.name);
    await this.writer.writePorts(plan);
  }

  private restoredVolume(plan: ImportPlan, made: () => void, signal: AbortSignal): RestoredVolume {
    const { ownerUid } = plan;
    const volume = { ...plan.volume, config: plan.volumeRows.volume.config };
    const checked = (fill: Fill): Fill => withRootCheck(volume.type, fill);
    return {
      create: (fill) => this.volumes.create(volume, checked(fill), ownerUid, () => undefined, signal).then(made),
      createSnapshot: (name, fill) => this.snapshots.create(volume, name, signal, checked(fill)),
      receive: (request) => this.volumes.receive(volume, request, ownerUid).then(made),
    };
  }
}

const arrivedOf = ({ backup, volume, snapshots }: ImportPlan, file: string): ArrivedExport => ({
  file,
  optimized: backup.optimized,
  layout: LAYOUTS[volume.type],
  snapshots: snapshots.map(({ name }) => name),
});

export const withRootCheck =
  (type: InstanceType, fill: Fill): Fill =>
  async (directory, disk, keepsNode) => {
    await fill(directory, disk, keepsNode);
    const isWhole = type === 'container' ? (await ifPresent(lstat(join(directory, 'rootfs'))))?.isDirectory() : await holdsDisk(directory);
    if (isWhole !== true) throw invalid('Backup is missing a rootfs');
  };
