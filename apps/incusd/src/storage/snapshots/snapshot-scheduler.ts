import { setImmediate as nextTurn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { type ConfirmedMs, pastMs } from '@incus/base/clock.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isHeldByWorkflow } from '@incus/db/repositories/workflows/workflows.repository.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { runScheduled } from '../../core/operations/scheduled-work.js';
import { StoreOf } from '../../core/store.port.js';
import { isAllowed } from '../core/restrictions.js';
import type { OwnSchedule, SnapshotKind, SnapshotOwner } from './snapshot-kind.js';
import { isScheduled } from './snapshot-schedule.js';
import { Snapshots } from './snapshots.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

const MINUTE_MS = 60_000;
/** At most this many missed minutes are caught up after a suspend or a clock jump. */
const CATCH_UP_MINUTES = 10;
/** So many owners are looked at in one turn of the event loop. */
const PAGE = 100;

/**
 * Once a minute, and when the daemon starts: removes expired snapshots of instances and custom volumes, then takes those that
 * are scheduled.
 *
 * 1. Each minute is looked at exactly once while the daemon runs.
 * 2. After a start in the middle of a minute, an owner with a snapshot of that minute gets no second one.
 */
@Injectable()
export class SnapshotScheduler {
  private readonly stopping = new AbortController();
  private loop: Promise<void> | undefined;
  /** Start of the last minute that was looked at, in milliseconds since 1970. */
  private seenMs: number | undefined;
  /** The IDs of the owners that a workflow had when their snapshot was due. */
  private readonly postponed = new Map<SnapshotKind, ReadonlySet<number>>();

  constructor(
    @StoreOf private readonly store: Store,
    @TrustedClockOf private readonly clock: Pick<TrustedClock, 'nowMs' | 'sleep' | 'confirmedMs'>,
    @ThisMemberOf private readonly thisMember: Pick<ThisMember, 'id'>,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Log private readonly log: Log,
  ) {}

  start(kinds: readonly SnapshotKind[]): void {
    this.loop = this.run(kinds);
  }

  /** Work in progress is finished first. */
  async stop(): Promise<void> {
    this.stopping.abort();
    await this.loop;
  }

  private async run(kinds: readonly SnapshotKind[]): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      await this.tick(kinds).catch((error: unknown) => this.log.error({ err: error }, 'could not run snapshot schedules'));
      const untilNextMs = MINUTE_MS - (this.clock.nowMs() % MINUTE_MS);
      await this.clock.sleep(untilNextMs, signal).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
    }
  }

  /** Checks all owners once. Expired snapshots are deleted first, to free space. */
  async tick(kinds: readonly SnapshotKind[]): Promise<void> {
    for (const kind of kinds) await this.deleteExpired(kind, this.clock.confirmedMs());
    const minutes = this.nextMinutes();
    for (const kind of kinds) await this.takeDue(kind, minutes);
  }

  private async deleteExpired(kind: SnapshotKind, nowMs: ConfirmedMs): Promise<void> {
    const isExpired = (expiresAt: string): boolean => Date.parse(expiresAt) > 0 && Date.parse(expiresAt) <= nowMs;
    const expired = this.store.readNow((view) =>
      kind
        .expiring(view, this.thisMember.id, nowMs)
        .filter(({ expiresAt }) => isExpired(expiresAt))
        .map((snapshot) => ({ snapshot, owner: kind.owner(view, snapshot.ownerId) })),
    );
    await runScheduled(this.operations, {
      description: kind.texts.expire,
      items: expired,
      project: ({ owner }) => owner.project,
      name: ({ owner, snapshot }) => `${kind.shown(owner)}/${snapshot.name}`,
      disks: ({ owner }) => [kind.volume(owner)],
      work: ({ owner, snapshot }) => this.snapshots.remove(undefined, kind, owner, snapshot),
      stopping: this.stopping.signal,
    });
  }

  private async takeDue(kind: SnapshotKind, minutes: readonly number[]): Promise<void> {
    await runScheduled(this.operations, {
      description: kind.texts.take,
      items: await this.dueOwners(kind, minutes),
      project: (owner) => owner.project,
      name: (owner) => kind.shown(owner),
      disks: (owner) => [kind.volume(owner)],
      work: (owner, signal) => this.snapshots.takeScheduled(kind, owner, signal),
      stopping: this.stopping.signal,
    });
  }

  private async dueOwners(kind: SnapshotKind, minutes: readonly number[]): Promise<SnapshotOwner[]> {
    const wasHeld = this.postponed.get(kind);
    const held = new Set<number>();
    const due: SnapshotOwner[] = [];
    for (let afterId: number | undefined = 0; afterId !== undefined;) {
      if (afterId > 0) await nextTurn();
      const page = { afterId, size: PAGE };
      afterId = this.store.readNow((view) => {
        const schedules = kind.schedules(view, this.thisMember.id, page);
        const named = schedules.filter((one) => one.value !== '' && (wasHeld?.has(one.id) === true || isScheduledIn(one, minutes)));
        for (const owner of named.map(({ id }) => kind.owner(view, id))) {
          if (isHeld(view, kind, owner)) held.add(owner.id);
          else if (isDue(view, kind, owner, minutes)) due.push(owner);
        }
        return schedules.length < PAGE ? undefined : schedules.at(-1)?.id;
      });
    }
    this.postponed.set(kind, held);
    return due;
  }

  /** Minutes since the last look, this one included. */
  private nextMinutes(): number[] {
    const thisMs = Math.floor(this.clock.nowMs() / MINUTE_MS) * MINUTE_MS;
    const seenMs = this.seenMs ?? thisMs - MINUTE_MS;
    const missed = (thisMs - seenMs) / MINUTE_MS;
    // After a small backward jump, skip the minutes that were checked. After a large one, assume that the clock was wrong before.
    if (missed <= 0 && missed > -CATCH_UP_MINUTES) return [];
    this.seenMs = thisMs;
    const count = missed > 0 ? Math.min(missed, CATCH_UP_MINUTES) : 1;
    return Array.from({ length: count }, (_, index) => thisMs - (count - 1 - index) * MINUTE_MS);
  }
}

const isScheduledIn = ({ id, value }: OwnSchedule, minutes: readonly number[]): boolean => minutes.some((ms) => isScheduled(value, ms, id));

const isHeld = (view: View, kind: SnapshotKind, owner: SnapshotOwner): boolean =>
  isHeldByWorkflow(view, { type: kind.volume(owner).type === 'custom' ? 'volume' : 'instance', id: owner.id });

function isDue(view: View, kind: SnapshotKind, owner: SnapshotOwner, minutes: readonly number[]): boolean {
  if (!kind.isReady(owner) || !isAllowed(view, owner.project, 'snapshot')) return false;
  const [firstMs = 0, lastMs = 0] = [minutes[0], minutes.at(-1)];
  return !kind.list(view, owner.id).some(({ createdAt }) => (pastMs(createdAt, lastMs) ?? 0) >= firstMs);
}
