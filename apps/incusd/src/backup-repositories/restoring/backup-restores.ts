import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid } from '@incus/base/fault.js';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ReadIndex } from '@incus/drivers/documents/backup-index.js';
import { readDocument } from '@incus/drivers/documents/read-document.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { readIndex, restoreVolume } from '@incus/drivers/restic/restore-volume.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import { demandInProject } from '../../access/authorizer.js';
import { type Caller, link } from '../../access/caller.js';
import { InstanceImportService } from '../../instances/exports/instance-import.service.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { VolumeImportService } from '../../storage/volume-exports/volume-import.service.js';
import { StoreOf } from '../../store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { type Progress, progressOf } from '../core/work-order.js';
import { withRestoredDependents } from './restored-dependents.js';
import { warningThrough } from '../../operations/operation-warnings.js';

export interface RestoreWork {
  readonly progress: Progress;
  readonly signal: AbortSignal;
}

/** Creates instances and custom volumes from backups, through the gates of an import: nothing in a repository is trusted. */
@Injectable()
export class BackupRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceImportService) private readonly instances: InstanceImportService,
    @Inject(VolumeImportService) private readonly volumes: VolumeImportService,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Creates it on this member, in the caller's project. */
  begin(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost): Operation {
    const { project } = caller;
    const { type, ...original } = found.backup;
    if (type === 'server') throw invalid('This is a backup of the control plane. See "All servers lost" in the manual');
    if (type === 'custom' && Object.keys({ ...post.config, ...post.devices }).length > 0)
      throw invalid('Keys and devices can be changed only when an instance is restored');
    const name = post.name || original.name;
    if (type !== 'custom') demandInProject(caller, 'can_create_instances', project);
    else
      for (const home of [project, this.store.readNow((view) => effectiveProject(view, project, 'storage.volumes'))])
        demandInProject(caller, 'can_create_storage_volumes', home);
    const volume = link(project, 'storage-pools', post.pool || original.pool, 'volumes', 'custom', name);
    return this.operations.begin(caller, {
      description: 'Restoring backup from repository',
      project,
      resources: type === 'custom' ? { storage_volumes: [volume] } : { instances: [link(project, 'instances', name)] },
      cancellable: true,
      run: (operation, signal) =>
        this.restore(warningThrough(operation, caller), found, post, { progress: progressOf(operation), signal }).catch(
          (error: unknown) => {
            throw faultFrom(`Failed to restore backup ${original.id.slice(0, 8)}`, error);
          },
        ),
    });
  }

  /** The caller's right to create it has been checked. @param adapt Changes what the backup says about an instance. */
  async restore(
    caller: Caller,
    found: FoundBackup,
    post: RepositoryBackupRestorePost,
    { progress, signal }: RestoreWork,
    adapt = (described: DescribedBackup): DescribedBackup => described,
  ): Promise<void> {
    const { restic, backup } = found;
    const index: ReadIndex = await readDocument('backupIndex', await readIndex(restic, backup.id, signal));
    const { config, volumeConfig } = index;
    const fillOf =
      (hasDisk: boolean): Fill =>
      (directory, target) =>
        restoreVolume(restic, {
          ...{ snapshot: backup.id, directory, signal, onProgress: progress.step('Writing') },
          disk: hasDisk ? { target, bytes: backup.size } : undefined,
        });
    // Rights were judged by the tags.
    if (index.type !== backup.type || index.optimized || index.snapshots.length > 0)
      throw invalid('The description does not fit the backup');
    if (backup.type === 'custom' && volumeConfig !== undefined) {
      const target = { pool: post.pool || backup.pool, name: post.name };
      const fill = fillOf(volumeConfig.volume.contentType !== 'filesystem');
      return this.volumes.createFrom(caller, target, { ...index, config: volumeConfig }, fill, signal);
    }
    if (config === undefined) throw invalid('The backup has no description');
    const target = { project: caller.project, name: post.name || index.name, nodeId: this.thisMember.id };
    const [keys, devices] = [post.config ?? {}, post.devices ?? {}];
    const options = { ...post, overrides: Object.keys({ ...keys, ...devices }).length > 0 ? { config: keys, devices } : undefined };
    const described = this.store.readNow((view) => withRestoredDependents(view, adapt({ ...index, config }), target));
    await this.instances.createFrom(caller, described, options, fillOf(backup.type === 'virtual-machine'), signal);
  }
}
