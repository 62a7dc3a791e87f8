import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { requireAllowed } from '../../storage/core/restrictions.js';
import { isStartupScheduled } from '../../storage/snapshots/snapshot-schedule.js';
import { Snapshots, UNNAMED } from '../../storage/snapshots/snapshots.js';
import { InstanceSnapshotKind } from './instance-snapshot-kind.js';
import type { StartupSnapshots } from '../core/startup-snapshots.port.js';

/** Takes the snapshots of `@startup` schedules. */
@Injectable()
export class ScheduledStartupSnapshots implements StartupSnapshots {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceSnapshotKind) private readonly kind: InstanceSnapshotKind,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
  ) {}

  async beforeStart(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    if (!isStartupScheduled(instance.expandedConfig['snapshots.schedule'] ?? '')) return;
    this.store.readNow((view) => requireAllowed(view, instance.project, 'snapshot'));
    const now = this.store.readNow((view) => this.kind.owner(view, instance.id));
    const wanted = this.snapshots.plan(this.kind, now, UNNAMED);
    try {
      await this.snapshots.takeLocked(caller, this.kind, now, wanted, signal);
    } catch (cause) {
      throw new Fault('internal', `Failed taking startup snapshot: ${messageOf(cause)}`, {}, { cause });
    }
  }
}
