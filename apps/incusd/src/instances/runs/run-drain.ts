import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { HOLDER_PREFIXES, LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { listLifetimes } from '@incus/db/repositories/instances/lifetimes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { until } from '../../core/deadline.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { hostShutdownMs } from '../lifecycle/power-actions.js';
import { LifetimeSweeper } from '../lifetime/lifetime-sweeper.js';
import { ReadyReconciler } from './ready.reconciler.js';

/** For the deletion of the instances that are kept ready. */
export const READY_GONE_MS = 30_000;
const LOOK_MS = 200;

/** Empties this member of the instances of runs, and of those that it keeps ready. */
@Injectable()
export class RunDrain {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(LifetimeSweeper) private readonly sweeper: LifetimeSweeper,
    @Inject(ReadyReconciler) private readonly ready: ReadyReconciler,
  ) {}

  /** Also while one is being created. */
  get hasAny(): boolean {
    return this.sweeper.holders.size > 0 || this.heldIds(HOLDER_PREFIXES.ready).length > 0;
  }

  runIds(): number[] {
    return this.heldIds(HOLDER_PREFIXES.run);
  }

  /**
   * For an evacuation, which no new run reaches. A run cannot move, so it gets the time of a shutdown to end by itself.
   * @param isForced Runs get no time.
   */
  async untilEnded(isForced: boolean, signal: AbortSignal): Promise<void> {
    const startMs = performance.now();
    await this.untilNoneReady(signal);
    if (!isForced) await until(() => performance.now() - startMs >= this.patienceMs(), Infinity, LOOK_MS, signal);
  }

  /** For the removal of this member. If that fails, the member keeps instances ready again after a while. @throws Fault `unavailable` */
  async dropReady(): Promise<void> {
    this.ready.suspend(4 * READY_GONE_MS);
    if (!(await this.untilNoneReady()))
      throw new Fault('unavailable', 'The member could not delete the instances that it keeps ready. See its log, and try again');
  }

  private untilNoneReady(signal?: AbortSignal): Promise<boolean> {
    const { ready } = HOLDER_PREFIXES;
    const isHeld = (): boolean => [...this.sweeper.holders].some((holder) => holder.startsWith(ready));
    return until(() => !isHeld() && this.heldIds(ready).length === 0, READY_GONE_MS, LOOK_MS, signal);
  }

  /** The longest time that a remaining run gets. One without a row yet has the default. */
  private patienceMs(): number {
    const instances = this.store.readNow((view) => this.runIds().flatMap((id) => findInstanceById(view, id) ?? []));
    const isCreating = [...this.sweeper.holders].some((holder) => instances.every(({ config }) => config[LIFETIME_KEYS.holder] !== holder));
    return Math.max(0, ...[...instances, ...(isCreating ? [{ expandedConfig: {} }] : [])].map(hostShutdownMs));
  }

  private heldIds(prefix: string): number[] {
    const mortals = this.store.readNow((view) => listLifetimes(view, this.thisMember.id));
    return mortals.filter(({ config }) => config[LIFETIME_KEYS.holder]?.startsWith(prefix)).map(({ id }) => id);
  }
}
