import { Inject, Injectable } from '@nestjs/common';
import { forgetSnapshots } from '@incus/drivers/restic/restic-upkeep.js';
import type { Caller } from '../../access/caller.js';
import { type EventHub, EventHubOf, lifecycleEvent } from '../../events/event-hub.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { ResticRunner } from '../core/restic-runner.js';
import { progressOf } from '../core/work-order.js';

/** Deletes single backups. The next prune frees their space. */
@Injectable()
export class BackupDeletions {
  constructor(
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @EventHubOf private readonly events: EventHub,
  ) {}

  begin(caller: Caller, { repository, restic, backup }: FoundBackup): Operation {
    const { id, type, project, name, pool, created_at } = backup;
    return this.operations.begin(caller, {
      description: 'Deleting backup from repository',
      project: type === 'server' ? '' : caller.project,
      metadata: { backup },
      cancellable: true,
      run: async (operation, signal) => {
        await this.restics.last(signal, () => forgetSnapshots(restic, [id], { signal, onLocked: progressOf(operation).onLocked }));
        const path = ['x-backup-repositories', repository.name, 'backups', id];
        const context = { type, pool, created_at };
        this.events.lifecycle(lifecycleEvent(caller, { action: 'x-backup-deleted', path, name, context, ...(project ? { project } : {}) }));
      },
    });
  }
}
