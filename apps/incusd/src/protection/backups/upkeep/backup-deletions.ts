import { Inject, Injectable } from '@nestjs/common';
import { forgetSnapshots } from '@incus/drivers/restic/restic-upkeep.js';
import type { Caller } from '../../../core/access/caller.js';
import { type EventHub, EventHubOf, lifecycleEvent } from '../../../core/events/event-hub.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { ResticRunner } from '../core/restic-runner.js';
import { progressOf } from '../core/work-order.js';
import { conflict } from '@incus/base/fault.js';
import { shortBackupId } from '@incus/db/repositories/backups/backup-records.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { findSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { StoreOf } from '../../../core/store.port.js';
import { dropRecords, stepJobBack } from '../core/backup-records.js';
import { partsOfSet } from '../core/repository-contents.js';
import { listSubjects } from '../core/subjects.js';
import { withParts } from './expiry.js';

/** Deletes a backup with the parts of its set, except those of volumes that have rules of their own. The next prune frees their space. */
@Injectable()
export class BackupDeletions {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @EventHubOf private readonly events: EventHub,
  ) {}

  begin(caller: Caller, { repository, restic, contents, reachable, backup }: FoundBackup): Operation {
    const { id, type, project, name, pool, created_at } = backup;
    if (backup.protected === true) throw conflict(`Backup ${shortBackupId(id)} is protected. Run "incus backup unprotect" first`);
    const set = contents.backups.find((one) => partsOfSet(one).includes(id));
    if (set !== undefined)
      throw conflict(`Backup ${shortBackupId(id)} is part of backup ${shortBackupId(set.id)} of an instance. Delete that first`);
    const ruled = this.store.readNow((view) =>
      listSubjects(view)
        .filter((one) => one.kind === 'volume' && one.volume.config['backups.repository'] === repository.name)
        .map((one) => findSeries(view, one)?.name),
    );
    const unruled = new Set(reachable.map(({ series }) => series).filter((series) => !ruled.includes(series)));
    const doomed = withParts(
      contents.backups,
      contents.backups.filter((one) => one.id === id),
      unruled,
    );
    const ids = doomed.map((one) => one.id);
    if (!ids.includes(id)) throw conflict(`The backup of a different service in the set of ${shortBackupId(id)} is protected`);
    return this.operations.begin(caller, {
      description: 'Deleting backup from repository',
      project: type === 'server' ? '' : caller.project,
      metadata: { backup },
      cancellable: true,
      run: async (operation, signal) => {
        await dropRecords(this.store, repository.id, ids);
        await this.restics.transfer(caller, signal, () =>
          forgetSnapshots(restic, ids, { signal, onLocked: progressOf(operation).onLocked }),
        );
        for (const gone of doomed) {
          const previous = contents.usable.findLast((one) => one.series === gone.series && one.id !== gone.id);
          await stepJobBack(this.store, repository.id, gone.id, previous);
        }
        const path = ['x-backup-repositories', repository.name, 'backups', id];
        const context = { type, pool, created_at };
        this.events.lifecycle(lifecycleEvent(caller, { action: 'x-backup-deleted', path, name, context, ...(project ? { project } : {}) }));
      },
    });
  }
}
