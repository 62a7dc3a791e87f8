import { Inject, Injectable } from '@nestjs/common';
import { openWarnings } from '@incus/db/repositories/server/warnings.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../core/log.js';
import { type DiskReserve, DiskReserveOf } from '../core/member/disk-reserve.js';
import { everyRound } from '../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { StoreOf } from '../core/store.port.js';
import { WarningsService } from '../core/warnings/warnings.service.js';
import { clock } from '../core/clock.js';

const EVERY_MS = 1_000;
/** More than a full disk has free, so that the pieces of the reserve do not end the warning. */
const ROOMY_BYTES = 32 << 20;

const ADVICE = 'Stop the instance that fills the disk, then delete files, snapshots, backups or instances';

/**
 * Keeps the disk reserve whole, and raises a warning when the disk of the database is full. The database still has allocated blocks
 * then, so the warning reaches the other members, which stop placing instances here.
 */
@Injectable()
export class DiskWatch {
  /** Since the start, which resolves older warnings. */
  private wasFull = false;
  private refilling: Promise<void> | undefined;
  private endRounds = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @DiskReserveOf private readonly reserve: DiskReserve,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.look();
    this.endRounds = everyRound(this.store, EVERY_MS, () => this.look());
  }

  async stop(): Promise<void> {
    this.endRounds();
    await this.refilling;
  }

  private look(): void {
    try {
      // Nothing can be written then. The members learn of it from the log's pings.
      if (this.store.isFull) return;
      this.refilling = this.reserve.refill();
      const warning = { kind: 'diskFull', nodeId: this.thisMember.id } as const;
      // The database is asked, because writing or resolving the warning may have failed for lack of space.
      const isWarned =
        (this.wasFull ||= this.reserve.isDiskFull) && this.store.readNow((view) => openWarnings(view, warning, clock.nowMs())).length > 0;
      if (!isWarned && this.reserve.isDiskFull) this.warnings.report({ kind: 'diskFull', message: ADVICE });
      else if (isWarned && this.reserve.freeBytes >= ROOMY_BYTES) this.warnings.resolve(warning);
    } catch (error) {
      this.log.error({ err: error }, 'could not read the free space of the disk');
    }
  }
}
