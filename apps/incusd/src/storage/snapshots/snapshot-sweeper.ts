import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { OperationsService } from '../../operations/operations.service.js';
import { runScheduled } from '../../operations/scheduled-work.js';
import { StoreOf } from '../../store.port.js';
import type { SnapshotKind } from './snapshot-kind.js';
import { Snapshots } from './snapshots.js';

/** Removes expired snapshots of this member. */
@Injectable()
export class SnapshotSweeper {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: Pick<ThisMember, 'id'>,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
  ) {}

  /** @param stopping Aborted when the daemon stops. */
  async sweep(kind: SnapshotKind, nowMs: number, stopping: AbortSignal): Promise<void> {
    const isExpired = (expiresAt: string): boolean => Date.parse(expiresAt) > 0 && Date.parse(expiresAt) <= nowMs;
    const expired = this.store.readNow((view) =>
      kind
        .expiring(view, this.thisMember.id)
        .filter(({ expiresAt }) => isExpired(expiresAt))
        .map((snapshot) => ({ snapshot, owner: kind.owner(view, snapshot.ownerId) })),
    );
    await runScheduled(this.operations, {
      description: kind.texts.expire,
      items: expired,
      name: ({ owner, snapshot }) => `${kind.shown(owner)}/${snapshot.name}`,
      work: ({ owner, snapshot }) => this.snapshots.remove(undefined, kind, owner, snapshot),
      stopping,
    });
  }
}
