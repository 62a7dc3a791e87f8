import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { isReplicated, planReplication } from '@incus/db/repositories/replication/replication-plans.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { clock } from '../../../core/clock.js';
import { Log } from '../../../core/log.js';
import { type Followed, OwnInstances } from '../../../core/member/own-instances/own-instances.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { IdleCopies } from './idle-copies.js';
import { isPauseTooLong } from './guest-pauses.js';
import { ReplicaRows, rowChanges } from './replica-rows.js';
import { type Batch, type Job, type Outcome, Timetable } from './timetable.js';
import { type GroupedPlan, inRounds, LEFT_BEHIND, withGroup } from './round.js';

const RETRY_MS = 5_000;

/** Keeps the copies of this member's instances up to date. Without replicated instances it has no timer. */
@Injectable()
export class ReplicationScheduler {
  private readonly timetable = new Timetable();
  private readonly stopped = new AbortController();
  private readonly underway = new Set<Promise<void>>();
  private readonly aligning = new Set<number>();
  private jobTimer: NodeJS.Timeout | undefined;
  /** When that timer rings. */
  private nextMs = Infinity;
  private plans: Followed | undefined;

  constructor(
    @Inject(OwnInstances) private readonly instances: OwnInstances,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(ReplicaRows) private readonly rows: ReplicaRows,
    @Inject(IdleCopies) private readonly copies: IdleCopies,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.plans = this.instances.follow({
      name: 'replication plan',
      derive: (view, instance) =>
        isReplicated(view, instance) ? withGroup(view, planReplication(view, instance, isSharedPool)) : undefined,
      apply: (plans) => this.follow(plans),
    });
  }

  /** Resolves when no guest is frozen for an update any more. */
  async stop(): Promise<void> {
    this.stopped.abort();
    this.plans?.end();
    clearTimeout(this.jobTimer);
    await Promise.all(this.underway);
    await this.copies.stop();
  }

  planAgain(instanceId: number): void {
    this.plans?.again(instanceId);
  }

  private follow(results: ReadonlyMap<number, GroupedPlan | undefined>): void {
    const { isClustered } = this.thisMember;
    for (const [id, plan] of results) if (plan === undefined || !isClustered) this.timetable.forget(id);
    const plans = isClustered ? [...results.values()].filter((plan) => plan !== undefined) : [];
    const dueMs = this.timetable.follow(inRounds(plans), performance.now(), clock.nowMs());
    // An update creates the rows that it needs. Only a copy that is no longer wanted needs more.
    const retiring = plans.filter((plan) => rowChanges(plan, this.rows.moveTargets.get(plan.instance.id)).unwanted.length > 0);
    const ids = retiring.map(({ instance }) => instance.id).filter((one) => !this.aligning.has(one));
    if (ids.length > 0) this.track(this.retire(ids));
    if (dueMs < this.nextMs) this.wakeAt(dueMs);
  }

  private async retire(ids: readonly number[]): Promise<void> {
    for (const id of ids) this.aligning.add(id);
    for (const id of ids) {
      if (this.stopped.signal.aborted) return;
      await this.rows.align(id).catch((error: unknown) => {
        this.log.warn({ reason: messageOf(error), instance: id }, 'could not give up the replicas of an instance; retrying');
        this.plans?.againAfter(id, RETRY_MS);
      });
      this.aligning.delete(id);
    }
  }

  private beginDue(): void {
    if (this.stopped.signal.aborted) return;
    for (const batch of this.timetable.begin(performance.now())) this.track(this.run(batch));
    this.wakeAt(this.timetable.nextMs);
  }

  private wakeAt(nextMs: number): void {
    clearTimeout(this.jobTimer);
    this.nextMs = nextMs;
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
