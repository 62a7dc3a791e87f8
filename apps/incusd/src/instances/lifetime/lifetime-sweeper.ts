import { Inject, Injectable } from '@nestjs/common';
import type { ConfirmedMs } from '@incus/base/clock.js';
import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { changedLifetimes, hasLifetime, listLifetimes } from '@incus/db/repositories/instances/lifetimes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import type { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';
import { WorkScheduler } from '../../core/operations/work-scheduler.js';
import { Retries } from '../../core/retries.js';
import { StoreOf } from '../../core/store.port.js';
import { type EndReason, InstanceExpiry } from './instance-expiry.js';

/** The trusted time can jump, as when an administrator accepts the system time. */
const PAUSE_MS_MAX = 60_000;

type Mortal = Pick<InstanceRecord, 'id' | 'config'>;

/** NaN without a deadline, which fails every comparison. */
const deadlineMsOf = ({ config }: Mortal): number => Date.parse(config[LIFETIME_KEYS.deadline] ?? '');

/** Ends this member's instances whose deadline has passed, or whose run is over. Without such instances it has no timer. */
@Injectable()
export class LifetimeSweeper {
  /** The values of `volatile.lifetime.holder` that this daemon uses. An instance with a different one is left over. */
  readonly holders = new Set<string>();
  /** Those of them whose instance has reached its deadline. */
  readonly expiredHolders = new Set<string>();
  private readonly ending = new Set<number>();
  private readonly loop: Loop;
  private readonly retries: Retries<number>;
  private stopWatching = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @TrustedClockOf private readonly time: TrustedClock,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceExpiry) private readonly expiry: InstanceExpiry,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
    @Log log: Log,
  ) {
    this.loop = time.sweeps('could not look for expired instances', (nowMs) => this.sweep(nowMs));
    this.retries = new Retries((instance, err) => log.warn({ err, instance }, 'could not stop or delete an expired instance; retrying'));
  }

  start(): void {
    const look = (): void => void this.loop.now();
    const isOwn = (id: number): boolean => this.store.readNow((view) => hasLifetime(view, this.thisMember.id, id));
    this.stopWatching = this.store.watch((commit) => void (changedLifetimes(commit).some(isOwn) && look()), { onGap: look });
    look();
  }

  async stop(): Promise<void> {
    this.stopWatching();
    await this.loop.stop();
    await this.retries.stop();
  }

  /** An evacuation waits for the holders that it finds, so none may come after it has begun. @throws Fault `forbidden` */
  hold(holder: string): void {
    if (this.thisMember.isEvacuated) throw new Fault('forbidden', 'Cluster member is evacuated', coded('member-evacuated'));
    this.holders.add(holder);
  }

  /**
   * Deletes the instance of a holder, if it has one. Resolves after the first attempt; a failed one is repeated in the background.
   * @returns False if the instance may still exist.
   */
  async release(holder: string): Promise<boolean> {
    this.holders.delete(holder);
    this.expiredHolders.delete(holder);
    if (this.loop.isStopped) return false;
    const held = this.mortals().find(({ config }) => config[LIFETIME_KEYS.holder] === holder);
    if (held === undefined) return true;
    await this.end(held.id, false);
    return !this.loop.isStopped && this.store.readNow((view) => findInstanceById(view, held.id)) === undefined;
  }

  private mortals(): Mortal[] {
    return this.store.readNow((view) => listLifetimes(view, this.thisMember.id));
  }

  private sweep(nowMs: ConfirmedMs): void {
    let nextMs = Infinity;
    for (const one of this.mortals()) {
      if (deadlineMsOf(one) > nowMs) nextMs = Math.min(nextMs, deadlineMsOf(one));
      if (!this.ending.has(one.id) && this.reasonToEnd(one, nowMs) !== undefined) void this.end(one.id, true);
    }
    this.loop.cancel();
    if (nextMs < Infinity) this.loop.after(Math.min(nextMs - nowMs, PAUSE_MS_MAX));
  }

  private reasonToEnd(instance: Mortal, nowMs: ConfirmedMs): EndReason | undefined {
    const holder = instance.config[LIFETIME_KEYS.holder];
    if (holder !== undefined && !this.holders.has(holder)) return 'run-ended';
    return deadlineMsOf(instance) <= nowMs && !this.expiry.hasEnded(instance) ? 'expired' : undefined;
  }

  /** @param isPaced Many instances may share one deadline. */
  private end(id: number, isPaced: boolean): Promise<void> {
    const isOurs = (instance: InstanceRecord): boolean => instance.nodeId === this.thisMember.id && !this.loop.isStopped;
    const judge = (instance: InstanceRecord): EndReason | undefined => {
      const reason = isOurs(instance) ? this.reasonToEnd(instance, this.time.confirmedMs()) : undefined;
      const holder = instance.config[LIFETIME_KEYS.holder];
      if (reason === 'expired' && holder !== undefined) this.expiredHolders.add(holder);
      return reason;
    };
    this.ending.add(id);
    return this.retries.run(id, async () => {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      if (instance !== undefined && isOurs(instance)) {
        const work = (): Promise<void> => this.expiry.end(instance, judge);
        await (isPaced ? this.scheduler.run('operation', { owner: instance.project }, work) : work());
      }
      this.ending.delete(id);
      // Sweeps have skipped the instance until now.
      void this.loop.now();
    });
  }
}
