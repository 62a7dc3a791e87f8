import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { planReplication, replicatedInstances } from '@incus/db/repositories/replication/replication-plans.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { clock } from '../../../core/clock.js';
import { Log } from '../../../core/log.js';
import { Loop } from '../../../core/loop.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { IdleCopies } from './idle-copies.js';
import { isPauseTooLong } from './guest-pauses.js';
import { ReplicaRows, rowChanges } from './replica-rows.js';
import { type Batch, type Job, type Outcome, Timetable } from './timetable.js';
import { inRounds, LEFT_BEHIND } from './round.js';

/** Changes of the database are collected for so long. */
const COLLECT_MS = 500;
const RETRY_MS = 5_000;
const PLAN_TABLES = /^(instances|profiles|storage_volumes|nodes|cluster_groups|projects)/;

/** The commit of a copy changes no plan. */
const changesPlans = ({ changes }: Commit): boolean =>
  changes.some(({ table, before, after }) => (table === 'replicas' ? before?.['state'] !== after?.['state'] : PLAN_TABLES.test(table)));

/** Keeps the copies of this member's instances up to date. Without replicated instances it has no timer. */
@Injectable()
export class ReplicationScheduler {
  private readonly timetable = new Timetable();
  private readonly stopped = new AbortController();
  private readonly underway = new Set<Promise<void>>();
  private readonly aligning = new Set<number>();
  private readonly planning = new Loop(
    () => this.plan(),
    (err) => {
      this.log.error({ err }, 'could not plan the replication of instances; retrying');
      this.planSoon(RETRY_MS);
    },
  );
  private jobTimer: NodeJS.Timeout | undefined;
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(ReplicaRows) private readonly rows: ReplicaRows,
    @Inject(IdleCopies) private readonly copies: IdleCopies,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const heard = (commit: Commit): void => void (this.thisMember.isClustered && changesPlans(commit) && this.planSoon());
    this.unwatch = this.store.watch(heard, { onGap: () => this.planSoon() });
    if (this.thisMember.isClustered) this.planSoon();
  }

  /** Resolves when no guest is frozen for an update any more. */
  async stop(): Promise<void> {
    this.stopped.abort();
    this.unwatch?.();
    clearTimeout(this.jobTimer);
    await this.planning.stop();
    await Promise.all(this.underway);
  }

  planSoon(afterMs = COLLECT_MS): void {
    this.planning.after(afterMs);
  }

  private plan(): void {
    const { id, isClustered } = this.thisMember;
    const plans = isClustered
      ? this.store.readNow((view) => replicatedInstances(view, id).map((one) => planReplication(view, one, isSharedPool)))
      : [];
    const groups = this.store.readNow((view) => inRounds(view, plans));
    this.timetable.follow(groups, performance.now(), clock.nowMs());
    // An update creates the rows that it needs. Only a copy that is no longer wanted needs more.
    const retiring = plans.filter((plan) => rowChanges(plan, this.rows.moveTargets.get(plan.instance.id)).unwanted.length > 0);
    const ids = retiring.map(({ instance }) => instance.id).filter((one) => !this.aligning.has(one));
    if (ids.length > 0) this.track(this.retire(ids));
    this.beginDue();
  }

  private async retire(ids: readonly number[]): Promise<void> {
    for (const id of ids) this.aligning.add(id);
    for (const id of ids) {
      if (this.stopped.signal.aborted) return;
      await this.rows.align(id).catch((error: unknown) => {
        this.log.warn({ reason: messageOf(error), instance: id }, 'could not give up the replicas of an instance; retrying');
        this.planSoon(RETRY_MS);
      });
      this.aligning.delete(id);
    }
  }

  private beginDue(): void {
    clearTimeout(this.jobTimer);
    if (this.stopped.signal.aborted) return;
    for (const batch of this.timetable.begin(performance.now())) this.track(this.run(batch));
    const { nextMs } = this.timetable;
    if (nextMs !== Infinity) this.jobTimer = clock.after(Math.max(1, nextMs - performance.now()), () => this.beginDue());
  }

  private async run(batch: Batch): Promise<void> {
    const begunMs = performance.now();
    const [{ target }] = batch;
    const errors = await this.copies.updateUnlessIdle(batch, this.peers.isReachable(target), this.stopped.signal);
    // The error of a transfer is in its row. Others, such as a lost quorum, pass by themselves.
    for (const [instance, error] of errors ?? [])
      this.log.debug({ reason: messageOf(error), instance, member: target.name }, 'update of a replica failed');
    const outcomeOf = ({ instanceId }: Job): Outcome => {
      if (errors === undefined) return 'idle';
      if (!errors.has(instanceId)) return 'done';
      const error = errors.get(instanceId);
      if (error === LEFT_BEHIND) return 'slow';
      if (isPauseTooLong(error)) return 'long-pause';
      return this.peers.isReachable(target) ? 'failed' : 'unreachable';
    };
    this.timetable.finish(batch, outcomeOf, begunMs, performance.now());
    this.beginDue();
  }

  private track(work: Promise<void>): void {
    const tracked = work
      .catch((error: unknown) => this.log.error({ err: error }, 'could not schedule the replication of an instance'))
      .finally(() => this.underway.delete(tracked));
    this.underway.add(tracked);
  }
}
