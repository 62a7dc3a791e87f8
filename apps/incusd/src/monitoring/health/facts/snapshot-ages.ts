import { setImmediate as turn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isFromFuture } from '@incus/base/clock.js';
import { InstanceSnapshotKind } from '../../../instances/snapshots/instance-snapshot-kind.js';
import type { OverdueSnapshot, WorkloadFacts } from '../../../core/member/member-facts.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { VolumeSnapshotKind } from '../../../storage/volume-snapshots/volume-snapshot-kind.js';
import { StoreOf } from '../../../core/store.port.js';
import { isAllowed } from '../../../storage/core/restrictions.js';
import type { SnapshotKind, SnapshotOwner } from '../../../storage/snapshots/snapshot-kind.js';
import { isTimed } from '../../../storage/snapshots/snapshot-schedule.js';
import { overdueSince, type Scheduled } from './overdue.js';

/** Other requests get their turn in between. */
const OWNERS_PER_TURN = 20;

interface Owner extends Omit<Scheduled, 'newestMs'>, Pick<OverdueSnapshot, 'project' | 'name' | 'pool'> {
  /** Of its snapshots, oldest first. */
  readonly takenMs: readonly number[];
  readonly isReady: () => boolean;
}

/** Compares the snapshot schedules of this member's instances and custom volumes with the snapshots that exist. */
@Injectable()
export class SnapshotAges {
  private readonly owners = remembered((view) => [
    ...this.scheduled(view, this.instances, ({ createdAt, lastUsedAt = createdAt, expandedConfig }) => ({
      since: isTrue(expandedConfig['snapshots.schedule.stopped']) ? createdAt : lastUsedAt,
    })),
    ...this.scheduled(view, this.volumes, ({ createdAt, pool }) => ({ since: createdAt, pool })),
  ]);

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceSnapshotKind) private readonly instances: InstanceSnapshotKind,
    @Inject(VolumeSnapshotKind) private readonly volumes: VolumeSnapshotKind,
  ) {}

  async read(nowMs: number): Promise<WorkloadFacts['snapshots']> {
    const active = this.owners(this.store).filter((owner) => owner.isReady());
    const overdue: OverdueSnapshot[] = [];
    for (const [at, owner] of active.entries()) {
      const { project, name, pool, takenMs, sinceMs } = owner;
      const newestMs = takenMs.findLast((ms) => !isFromFuture(ms, nowMs));
      const dueMs = overdueSince({ ...owner, newestMs, sinceMs: isFromFuture(sinceMs, nowMs) ? 0 : sinceMs }, nowMs);
      if (dueMs !== undefined) overdue.push({ project, name, pool, dueMs, newestMs });
      if (at % OWNERS_PER_TURN === OWNERS_PER_TURN - 1) await turn();
    }
    return { scheduled: active.length, overdue };
  }

  private scheduled<O extends SnapshotOwner>(
    view: View,
    kind: SnapshotKind<O>,
    describe: (owner: O) => { readonly since: string; readonly pool?: string },
  ): Owner[] {
    return kind.schedulable(view, this.thisMember.id).flatMap((owner): Owner[] => {
      const { id, project, name } = owner;
      const { 'snapshots.schedule': schedule = '', 'snapshots.expiry': expiry = '' } = kind.config(owner);
      if (!isTimed(schedule) || !isAllowed(view, project, 'snapshot')) return [];
      const { since, pool } = describe(owner);
      const takenMs = kind.list(view, id).map(({ createdAt }) => Date.parse(createdAt));
      return [{ id, project, name, pool, schedule, expiry, sinceMs: Date.parse(since), takenMs, isReady: () => kind.isReady(owner) }];
    });
  }
}
