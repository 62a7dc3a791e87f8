import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { shortBackupId } from '@incus/db/repositories/backups/backup-records.repository.js';
import { forgetSnapshots, saveMark } from '@incus/drivers/restic/restic-upkeep.js';
import type { Caller } from '../../../core/access/caller.js';
import { type EventHub, EventHubOf, lifecycleEvent } from '../../../core/events/event-hub.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { protectedBy, protectionLabels } from '../core/backup-labels.js';
import { listContents } from '../core/repository-contents.js';
import { ResticRunner } from '../core/restic-runner.js';
import { progressOf } from '../core/work-order.js';

/** Keeps single backups from being pruned or deleted. The mark is in the repository, so it outlasts the loss of the database. */
@Injectable()
export class BackupProtections {
  constructor(
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @EventHubOf private readonly events: EventHub,
  ) {}

  begin(caller: Caller, { repository, restic, contents, backup }: FoundBackup, protects: boolean): Operation {
    const { id, type, project, name } = backup;
    const marks = contents.snapshots.filter((snapshot) => protectedBy(snapshot) === id).map((mark) => mark.id);
    return this.operations.begin(caller, {
      description: protects ? 'Protecting backup' : 'Removing protection of backup',
      project: type === 'server' ? '' : caller.project,
      cancellable: true,
      run: async (operation, signal) => {
        if (protects === marks.length > 0) return;
        const run = { signal, onLocked: progressOf(operation).onLocked };
        await this.restics.transfer(caller, signal, async () => {
          if (!protects) return forgetSnapshots(restic, marks, run);
          await saveMark(restic, protectionLabels(id), run);
          const { backups } = await listContents(restic, repository, signal);
          if (!backups.some((one) => one.id === id)) throw notFound(`Backup ${shortBackupId(id)} was removed before it could be protected`);
        });
        const [path, context] = [['x-backup-repositories', repository.name, 'backups', id], { protected: protects }];
        this.events.lifecycle(lifecycleEvent(caller, { action: 'x-backup-updated', path, name, context, ...(project ? { project } : {}) }));
      },
    });
  }
}
