import { Inject, Injectable } from '@nestjs/common';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';

/** Removes the records of changed blocks whose volumes were deleted, or have moved to a different member. */
@Injectable()
export class ChangeRecordSweeper {
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRecords) private readonly records: ChangeRecords,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  start(): void {
    const sweep = (): void => void this.sweep().catch(this.records.onProblem);
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'storage_volumes') && sweep()), {
      onGap: sweep,
    });
    sweep();
  }

  stop(): void {
    this.unwatch?.();
    this.unwatch = undefined;
  }

  private async sweep(): Promise<void> {
    for (const key of await this.records.keys()) {
      if (this.unwatch === undefined) return;
      const volume = this.store.readNow((view) => findVolumeById(view, Number(key)));
      if (volume === undefined || (volume.nodeId ?? this.thisMember.id) !== this.thisMember.id) await this.records.remove(key);
    }
  }
}
