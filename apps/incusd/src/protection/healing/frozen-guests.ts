import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { takeFenceActions } from '@incus/drivers/instance/lease/fence-journal.js';
import { GuestMarks } from '@incus/drivers/instance/lease/guest-marks.js';
import { readLease } from '@incus/drivers/instance/lease/lease-file.js';
import { Settings } from '../../core/config/settings.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { rounds } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { FenceReports } from './fence-reports.js';
import { hasStayed } from './has-stayed.js';

const ROUND_MS = 250;

/** Follows what the fence does to the guests of this member. */
@Injectable()
export class FrozenGuests {
  private readonly runDir: string;
  private readonly loop = new Loop(
    () => this.follow(),
    (err) => this.log.error({ err }, 'could not find out which instances the fence has stopped'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(FenceReports) private readonly reports: FenceReports,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.runDir = paths.run;
  }

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  /** In place of {@link start}, for a daemon that shuts down before it has a quorum. */
  findFrozen(): void {
    if (readLease(this.runDir)?.state === 'expired') this.follow();
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  /** Call after a current read. Nothing further can be taken only if that read has found no fence. */
  async killTaken(): Promise<void> {
    for (const marks of GuestMarks.all(this.runDir)) {
      const id = marks.freezableId;
      if (id !== undefined && !this.store.readNow((view) => hasStayed(view, id, this.thisMember.id))) await marks.condemn();
    }
  }

  private follow(): void {
    const { frozenByFence } = this.runtime;
    const wasAny = frozenByFence.size > 0;
    frozenByFence.clear();
    if (readLease(this.runDir)?.state !== 'expired') return this.reports.publish(takeFenceActions(this.runDir));
    for (const { isLeased, freezableId } of GuestMarks.all(this.runDir))
      if (isLeased && freezableId !== undefined) frozenByFence.add(freezableId);
    if (!wasAny && frozenByFence.size > 0)
      this.log.warn({ count: frozenByFence.size }, 'replicated instances are frozen until this member reaches its cluster');
  }
}
