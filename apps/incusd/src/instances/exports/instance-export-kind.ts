import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { backupConfigYaml } from '@incus/drivers/documents/backup-index.js';
import { type BackupLayout, CONTAINER_LAYOUT, MACHINE_LAYOUT } from '@incus/drivers/image/backup/backup-layout.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { type ExportPlace, instancePlace } from '../../storage/core/export-place.js';
import { instanceOwner } from '../../storage/core/owner-key.js';
import type { ExportKind, PackOrder } from '../../storage/exports/export-kind.js';
import { packVolume } from '../../storage/exports/volume-archive.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { instanceKey } from '../../core/access/qualified-names.js';
import { InstancesService } from '../listing/instances.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { describeForBackup } from '../listing/backup-description.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';
import { foldKeys, withKeys } from './portable-keys.js';
import { DependentArchives, type PackedDependents } from '../../storage/dependents/dependent-archives.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { describeReferences } from './export-references.js';

/** How the archives of each type are laid out. */
export const LAYOUTS: Readonly<Record<InstanceType, BackupLayout>> = { container: CONTAINER_LAYOUT, 'virtual-machine': MACHINE_LAYOUT };

/** The parts of a backup that are specific to instances. */
@Injectable()
export class InstanceExportKind implements ExportKind<InstanceRecord> {
  readonly event = BACKUP_EVENTS.event;
  readonly address = BACKUP_EVENTS.address;
  readonly table = instanceBackups;
  readonly key = instanceOwner;
  readonly texts = {
    create: 'Backing up instance',
    rename: 'Renaming instance backup',
    remove: 'Removing instance backup',
    failure: 'Create backup',
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentArchives) private readonly dependents: DependentArchives,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  owner(view: View, id: number): InstanceRecord {
    const instance = findInstanceById(view, id);
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    return instance;
  }

  place({ project, name }: InstanceRecord): ExportPlace {
    return instancePlace(instanceKey(project, name));
  }

  pool(instance: InstanceRecord): string {
    return rootVolumeOf(instance).pool;
  }

  shown({ project, name }: InstanceRecord): string {
    return `${project}/${name}`;
  }

  createdContext(): Readonly<Record<string, unknown>> {
    return {};
  }

  isStreaming(instance: InstanceRecord): boolean {
    return this.mounts.usable(this.specs.volumeOf(instance).pool).driver.backups !== undefined;
  }

  async pack({ id, project, name }: InstanceRecord, order: PackOrder): Promise<void> {
    const { packed } = await this.runtime.exclusive(id, 'describe', async () => {
      await this.runtime.recover(id);
      const instance = this.store.readNow((view) => this.owner(view, id));
      if (instance.project !== project || instance.name !== name) throw notFound('Instance not found', coded('no-instance'));
      return { packed: this.runtime.exports.run(instance, order.signal, (signal) => this.packAll(instance, { ...order, signal })) };
    });
    await packed;
  }

  private packAll(instance: InstanceRecord, order: PackOrder): Promise<void> {
    return this.dependents.packing(instance, order, (dependents) => this.packWith(instance, order, dependents));
  }

  private async packWith(instance: InstanceRecord, order: PackOrder, dependents: PackedDependents): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const described = await this.store.read((view) =>
      describeForBackup(view, {
        record: instance,
        rendered: this.instances.render(instance),
        volume,
        withSnapshots: order.withSnapshots,
        memberId: this.mounts.memberId(view),
      }),
    );
    const config = withKeys(described, foldKeys);
    const snapshots = config.snapshots.map((snapshot) => snapshot.name);
    const references = this.store.readNow((view) => describeReferences(view, this.store.cluster, instance, config.snapshots));
    const indexed = { ...config, dependent_volumes: dependents.described, x_references: references };
    const pool = this.mounts.usable(volume.pool);
    const ref = { type: volume.type, diskName: volume.key };
    const packed = {
      ref,
      layout: LAYOUTS[instance.type],
      index: { name: instance.name, type: instance.type, snapshots, config: indexed },
      dependents: dependents.archived,
      atInstant: dependents.atInstant({ instance, pool, ref }, order.signal),
      description: backupConfigYaml(config),
    } as const;
    await packVolume(pool, packed, order);
  }
}
