import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import { listSeriesHolders } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { demand } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceReplacement } from '../../../instances/in-place/instance-replacement.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { type NewContent, VolumeReplacements } from '../../../storage/volume-exports/volume-replacements.js';
import { StoreOf } from '../../../core/store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { objectOf } from '../core/backup-rights.js';
import { holdersOf } from '../core/series.js';
import { findSubject, resourcesOf, type Subject } from '../core/subjects.js';
import { describedInstance, describedVolume, fillFrom, partOf, type RestoreWork, restoring } from './backup-reading.js';
import { BackupRestores, checkRestore } from './backup-restores.js';
import { planVolumes, withVolumes } from './set-volumes.js';
import { RestoreWorkflow } from './restore-workflow.js';

/** Gives an instance or a custom volume the content of one of its backups. */
@Injectable()
export class InPlaceRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(InstanceReplacement) private readonly instances: InstanceReplacement,
    @Inject(VolumeReplacements) private readonly volumes: VolumeReplacements,
    @Inject(RestoreWorkflow) private readonly workflow: RestoreWorkflow,
  ) {}

  /** What the restore replaces. @throws Fault */
  targetOf(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost): Subject {
    checkRestore(found, post);
    if (found.backup.type === 'bucket')
      throw invalid('A bucket cannot be restored in place. Restore it under a new name, or delete it first');
    if (post.name !== '' || post.pool !== '' || post.profiles) throw invalid('A restore in place takes no name, pool or profiles');
    return this.store.readNow((view) => {
      const holder = found.backup.owner ? holdersOf(listSeriesHolders(view), found.contents.backups).get(found.backup.series) : undefined;
      const subject =
        holder === undefined || holder.kind === 'bucket' ? undefined : findSubject(view, { kind: holder.kind, id: holder.id });
      if (subject?.project !== (subject?.kind === 'volume' ? effectiveProject(view, caller.project, 'storage.volumes') : caller.project))
        throw invalid(
          `This project no longer has the ${quote(found.backup.name)} that the backup was made of. Restore it under a new name`,
        );
      demand(caller, 'can_edit', objectOf(subject));
      if (post.restart && subject.kind !== 'instance') throw invalid('Only an instance can be restarted. Stop those that use the volume');
      if (post.restart) demand(caller, 'can_update_state', objectOf(subject));
      return subject;
    });
  }

  /** Call it on the member that has the subject. */
  begin(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost, subject: Subject): Operation {
    const restarts = post.restart === true;
    if (subject.kind === 'instance' && !restarts) this.instances.requireStopped(subject);
    if (subject.kind === 'volume' && subject.volume.contentType === 'iso')
      throw invalid('An ISO volume cannot change. Restore it under a new name');
    return this.operations.begin(caller, {
      description: 'Restoring backup from repository',
      project: caller.project,
      resources: resourcesOf(subject),
      cancellable: true,
      run: restoring(caller, found, (warning, work) => {
        const replace = async (): Promise<void> =>
          subject.kind === 'instance'
            ? this.replaceInstance(warning, found, post, subject.instance, work)
            : this.volumes.run(warning, await contentOf(found, subject.volume, work), work.signal);
        return this.workflow.run(warning, { subject, restarts, replace, signal: work.signal });
      }),
    });
  }

  private async replaceInstance(
    caller: Caller,
    found: FoundBackup,
    post: RepositoryBackupRestorePost,
    instance: InstanceRecord,
    work: RestoreWork,
  ): Promise<void> {
    const { backup, contents } = found;
    const overrides = { config: post.config ?? {}, devices: post.devices ?? {} };
    const described = await describedInstance(found, work.signal);
    const target = { ...instance, pool: backup.pool, devices: overrides.devices, mode: instance.id };
    const steps = this.store.readNow((view) => planVolumes(view, { backup, backups: contents.backups, described }, target));
    const volumes: NewContent[] = [];
    for (const step of steps.filter((one) => one.action === 'replace')) {
      demand(caller, 'can_edit', objectOf({ ...step.volume, type: 'custom' }));
      volumes.push(await contentOf(partOf(found, step.part), step.volume, work));
    }
    await this.restores.createOthers(caller, found, steps, work);
    const fill = fillFrom(found, backup.type === 'virtual-machine', work);
    await this.instances.run(caller, instance.id, { backup: withVolumes(described, steps), overrides, fill, volumes }, work.signal);
  }
}

async function contentOf(found: FoundBackup, volume: StorageVolumeRecord, work: RestoreWork): Promise<NewContent> {
  const { contentType } = (await describedVolume(found, work.signal)).config.volume;
  if (contentType !== volume.contentType) throw invalid(`The backup of volume ${quote(volume.name)} has a different content type`);
  return { volume, fill: fillFrom(found, contentType !== 'filesystem', work) };
}
