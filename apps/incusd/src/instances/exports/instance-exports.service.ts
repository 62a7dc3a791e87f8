import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceBackup, InstanceBackupPost, InstanceBackupsPost } from '@incus/api/instances/instance-backup.js';
import { backupNameError, requireName } from '@incus/api/values/names.js';
import { type BackupRecord, instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { defaultCompression } from '../../storage/exports/export-rules.js';
import { Exports } from '../../storage/exports/exports.js';
import type { DirectDownload } from '../../storage/exports/direct-download.js';
import { StreamedExports } from '../../storage/exports/streamed-exports.js';
import { requireAllowed } from '../../storage/core/restrictions.js';
import { StoreOf } from '../../core/store.port.js';
import { DataPlacesOf } from '../core/data-places.port.js';
import { InstancesService } from '../listing/instances.service.js';
import { renderBackup } from '../listing/backup-render.js';
import { InstanceExportKind } from './instance-export-kind.js';
import { resourcesOf } from '../core/instance-resources.js';

/** The API's operations on instance backups. */
@Injectable()
export class InstanceExportsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceExportKind) private readonly kind: InstanceExportKind,
    @Inject(Exports) private readonly exports: Exports,
    @Inject(StreamedExports) private readonly streamed: StreamedExports,
    @DataPlacesOf private readonly dataPlacesOf: DataPlacesOf,
  ) {}

  async list(caller: Caller, instanceName: string): Promise<InstanceBackup[]> {
    const { id } = await this.instances.record(caller, instanceName);
    return this.store.read((view) => instanceBackups.list(view, id).map(renderBackup));
  }

  async get(caller: Caller, instanceName: string, name: string): Promise<InstanceBackup> {
    return renderBackup((await this.find(caller, instanceName, name)).backup);
  }

  /** The path of the archive. Open it at once: it may be removed at any time. */
  async export(caller: Caller, instanceName: string, name: string): Promise<string> {
    const { instance } = await this.find(caller, instanceName, name);
    return this.exports.export(caller, this.kind, instance, name);
  }

  async create(caller: Caller, instanceName: string, post: InstanceBackupsPost, download?: DirectDownload): Promise<Operation> {
    this.store.readNow((view) => requireAllowed(view, caller.project, 'backup'));
    const instance = await this.instances.record(caller, instanceName);
    const compression = post.compression_algorithm || this.store.readNow((view) => defaultCompression(view, instance.project));
    const { name, expires_at: expiresAt, instance_only: withoutSnapshots, optimized_storage: optimized } = post;
    const wanted = { name, expiresAt, compression, withoutSnapshots, optimized, rootOnly: post.root_only };
    this.warnOfOmissions(caller, instance, post.root_only === true);
    const streamed = this.streamed.begin(
      { caller, kind: this.kind, owner: instance, wanted, shown: shown(instance) },
      download,
      post.target,
    );
    if (streamed !== undefined) return streamed;
    return this.exports.create(caller, this.kind, instance, wanted, (backup) => {
      const backups = [link(instance.project, 'instances', instance.name, 'backups', backup)];
      return { ...shown(instance), resources: { ...shown(instance).resources, backups } };
    });
  }

  async rename(caller: Caller, instanceName: string, name: string, post: InstanceBackupPost): Promise<Operation> {
    requireName(backupNameError, post.name);
    const { instance } = await this.find(caller, instanceName, name);
    return this.exports.rename(caller, this.kind, instance.id, name, post.name, shown(instance));
  }

  async remove(caller: Caller, instanceName: string, name: string): Promise<Operation> {
    const { instance } = await this.find(caller, instanceName, name);
    return this.exports.remove(caller, this.kind, instance.id, name, shown(instance));
  }

  /** The format holds the root disk and the dependent volumes. */
  private warnOfOmissions(caller: Caller, instance: InstanceRecord, isRootOnly: boolean): void {
    const { volumes, paths } = this.store.readNow((view) => this.dataPlacesOf(view, [instance]));
    const others = volumes.filter(({ mounts }) => isRootOnly || !mounts.some(({ isDependent }) => isDependent));
    const names = [...others.map(({ name }) => `volume ${name}`), ...paths.map(({ name }) => name)];
    if (names.length > 0)
      caller.warn?.(`The export does not hold the data in ${names.join(', ')}. Export that by itself, or use "incus backup create"`);
  }

  private async find(
    caller: Caller,
    instanceName: string,
    name: string,
  ): Promise<{ readonly instance: InstanceRecord; readonly backup: BackupRecord }> {
    if (instanceName.includes('/')) throw invalid('Invalid instance name');
    return this.store.read((view) => {
      const instance = findInstance(view, caller.project, instanceName);
      // Incus gives the same error for a missing instance and a missing backup.
      if (instance === undefined) throw notFound('Instance backup not found', coded('missing backup'));
      return { instance, backup: instanceBackups.get(view, instance.id, name) };
    });
  }
}

const shown = ({ project, name }: InstanceRecord): OperationShown => ({
  project,
  resources: resourcesOf({ project, name }),
});
