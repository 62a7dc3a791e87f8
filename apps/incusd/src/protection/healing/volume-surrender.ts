import { Inject, Injectable } from '@nestjs/common';
import { Locks } from '@incus/base/locks.js';
import { findVolumeById, listStorageVolumes, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { everyRound } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { refOf } from '../../storage/core/volume-names.js';
import { StoreOf } from '../../core/store.port.js';
import { IdleVolumes } from './idle-volumes.js';

const ROUND_MS = 2_000;
/** Volumes that are released or taken side by side. */
const LANES = 4;

/**
 * A member that is cut off from its cluster still renews its locks on a shared disk, and other members cannot break them. So it
 * releases its volumes in such pools while its lease is expired, which has stopped their instances. Afterwards it takes
 * those that are still its own.
 */
@Injectable()
export class VolumeSurrender {
  private readonly lease: MemberLease;
  private hasSurrendered = false;
  private endRounds = (): void => undefined;
  /** IDs of volumes. One may wait long for the lock, which must not delay the others. */
  private readonly underway = new Set<number>();
  private readonly lanes = new Locks();
  private isStopped = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(IdleVolumes) private readonly idle: IdleVolumes,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
  }

  start(): void {
    this.endRounds = everyRound(
      this.store,
      ROUND_MS,
      () => void this.round().catch((error: unknown) => this.log.error({ err: error }, 'could not list the locked volumes of this member')),
    );
  }

  stop(): void {
    this.endRounds();
    this.isStopped = true;
  }

  private get isExpired(): boolean {
    return this.lease.current?.state === 'expired';
  }

  private async round(): Promise<void> {
    if (!this.hasSurrendered && !(this.thisMember.isClustered && this.isExpired)) return;
    this.hasSurrendered &&= this.underway.size > 0;
    for (const volume of this.mounts.namesToSurrender.flatMap((pool) => this.store.readNow((view) => listStorageVolumes(view, pool)))) {
      if (volume.nodeId !== this.thisMember.id || this.underway.has(volume.id)) continue;
      this.underway.add(volume.id);
      void this.idle
        .withLock(volume, { isUrgent: this.isExpired }, (isInUse) => this.followLease(volume, isInUse))
        .catch((error: unknown) =>
          this.log.error({ err: error, pool: volume.pool, volume: volume.name }, 'could not release or take back a volume'),
        )
        .finally(() => this.underway.delete(volume.id));
    }
  }

  private followLease(volume: StorageVolumeRecord, isInUse: () => boolean): Promise<void> {
    return this.lanes.run(String(volume.id % LANES), async () => {
      if (this.isStopped || isInUse() || this.store.readNow((view) => findVolumeById(view, volume.id))?.nodeId !== this.thisMember.id)
        return;
      const { driver, spec } = this.mounts.usable(volume.pool);
      if (!this.isExpired) return driver.volumes.activate(spec, refOf(volume));
      this.hasSurrendered = true;
      await driver.volumes.surrender?.(spec, refOf(volume));
    });
  }
}
