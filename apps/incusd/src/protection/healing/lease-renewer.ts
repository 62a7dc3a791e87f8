import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { within } from '@incus/base/within.js';
import { findFence, findLeaseMs, putLease } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Watchdog, WATCHDOG_MS } from '@incus/drivers/instance/lease/watchdog.js';
import { nsOf } from '@incus/drivers/instance/lease/lease-file.js';
import { isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import { clock } from '../../core/clock.js';
import { until } from '../../core/deadline.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { pauseForRound } from '../../core/member/rounds.js';
import { Settings } from '../../core/config/settings.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { takingQuorumAlong } from './leaving-quorum.js';
import { ABSENCE_MS, healingThresholdMs, leaseMsOf, renewalMsOf } from './terms.js';
import { OwnLease } from './own-lease.js';

/** Pause between looks at the configuration while healing is off. */
const IDLE_MS = 2_000;
const WITHOUT_CLUSTER_MS = 100;
/** Longest time that the start of the daemon waits for a lease. */
const START_MS = 20_000;
/** Longest time that the start of an instance waits for it: a member that has just come back needs a moment. */
const RENEWED_MS = 10_000;
const RENEWED_LOOK_MS = 20;
/** The quorum may have ended by then. */
const LAST_ROUND_MS = 3_000;
const ANNOUNCEMENTS = ['nodes_shutdowns', 'nodes_restarts'];

/**
 * Renews this member's lease. When the lease expires, the fence stops its instances on shared pools or with replicas, so that
 * other members can start them. See `nodes-leases.repository.ts`, and `docs/decisions/0013-healing.md` for why nothing runs twice.
 */
@Injectable()
export class LeaseRenewer {
  private readonly watchdog: Watchdog;
  private readonly stopped = new AbortController();
  private readonly locks = new Locks();
  private rounds: Promise<void> = Promise.resolve();
  /** The last round found nothing to renew. Only this member itself could promise a lease since then. */
  private isIdle = false;
  private hasShutDown = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(OwnLease) private readonly lease: OwnLease,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.watchdog = new Watchdog(paths.run);
  }

  /** Call before any instance is started: a lease outlives the daemon and a reboot. */
  async start(): Promise<void> {
    this.runtime.leaseRenewed = (signal) => this.renewed(signal);
    this.lease.adoptEpoch();
    const isPromised = this.store.readNow((view) => findLeaseMs(view, this.thisMember.id)) !== undefined;
    if (isPromised && this.lease.current === undefined) this.lease.beginExpired();
    for (const deadline = performance.now() + START_MS; performance.now() < deadline;) {
      const pauseMs = await this.round();
      if (this.lease.current?.state !== 'expired') break;
      await clock.sleep(Math.min(pauseMs ?? 100, 100));
    }
    this.rounds = this.goOn();
  }

  async stop({ host }: { readonly host: boolean }): Promise<void> {
    this.stopped.abort();
    if (!host) return this.rounds;
    this.lease.endDeputy();
    await within(
      LAST_ROUND_MS,
      this.rounds.then(() => this.takeBackAbsence()),
    );
  }

  /** Runs short work with a fresh lease, and with no renewal beside it. A fence that it has set is lifted afterwards. */
  betweenRenewals<T>(work: () => Promise<T>): Promise<T> {
    return this.locks.run('', async () => {
      await this.renew();
      try {
        return await work();
      } finally {
        // The first lifts the fence.
        if ((await this.tryToRenew()) === 0) await this.tryToRenew();
      }
    });
  }

  /** The guests have stopped, so a failover need not wait for the long promise. */
  private async takeBackAbsence(): Promise<void> {
    this.hasShutDown = true;
    if ((this.store.readNow((view) => findLeaseMs(view, this.thisMember.id)) ?? 0) >= ABSENCE_MS) await this.round();
  }

  private async renewed(signal: AbortSignal): Promise<void> {
    const isHeld = (lease = this.lease.current): boolean =>
      lease === undefined || (lease.state === 'held' && lease.epoch === this.runtime.leaseEpoch);
    await until(isHeld, RENEWED_MS, RENEWED_LOOK_MS, signal);
  }

  private async goOn(): Promise<void> {
    const { signal } = this.stopped;
    let woken = new AbortController();
    const wake = (): void => woken.abort();
    // A member that stops waits for the others to decide on their leases.
    const unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => ANNOUNCEMENTS.includes(table)) && wake()));
    signal.addEventListener('abort', wake, { once: true });
    while (!signal.aborted) {
      if (woken.signal.aborted) woken = new AbortController();
      const againMs = await this.round();
      if (againMs === undefined) await pauseForRound(this.store.log, IDLE_MS, woken.signal);
      else await clock.sleep(againMs, woken.signal).catch(() => undefined);
    }
    unwatch();
  }

  /** @returns When to look again, in milliseconds; undefined: there is nothing to renew. */
  private round(): Promise<number | undefined> {
    return this.locks.run('', () => this.tryToRenew());
  }

  private async tryToRenew(): Promise<number | undefined> {
    try {
      return await this.renew();
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable')
        this.log.error({ err: error }, 'could not renew the lease of this member');
      return WITHOUT_CLUSTER_MS;
    }
  }

  private async renew(): Promise<number | undefined> {
    // So a cluster without healing exchanges no messages for it.
    if (this.isIdle && this.wantedMs() === undefined && !this.isMarkedOff) return undefined;
    const { id } = this.thisMember;
    // What is read may be as old as the question.
    const askedAtNs = process.hrtime.bigint();
    // Without patience: an answer that comes late extends nothing.
    await this.store.caughtUp(0);
    const { fence, promisedMs } = this.store.readNow((view) => ({ fence: findFence(view, id), promisedMs: findLeaseMs(view, id) }));
    if (fence !== undefined) {
      await this.lease.lift(fence);
      return 0;
    }
    const wantedMs = this.wantedMs();
    this.isIdle = wantedMs === undefined;
    if (wantedMs === undefined) {
      if (promisedMs !== undefined) await this.promise(undefined);
      await this.lease.end();
      return undefined;
    }
    // Others go by what was promised so far, until they know better.
    const leaseMs = Math.min(wantedMs, promisedMs ?? wantedMs);
    const usualMs = Math.min(leaseMs, this.usualMs() ?? leaseMs);
    await this.lease.renew(askedAtNs + nsOf(leaseMs), usualMs, this.stopped.signal);
    // A fence that dies at the last moment of the lease leaves the instances to the watchdog, and the others wait for that.
    const toPromiseMs = wantedMs + (this.watchdog.isRequested ? WATCHDOG_MS : 0);
    if (promisedMs === toPromiseMs) return renewalMsOf(usualMs);
    await this.promise(toPromiseMs);
    return 0;
  }

  private get isMarkedOff(): boolean {
    return this.thisMember.isClustered && this.store.readNow((view) => isDeclaredOff(view, this.thisMember.id));
  }

  private usualMs(): number | undefined {
    const { isClustered, isWitness } = this.thisMember;
    const thresholdMs = isClustered && !isWitness ? healingThresholdMs(globalConfigNow(this.store)) : undefined;
    return thresholdMs === undefined ? undefined : leaseMsOf(thresholdMs);
  }

  private wantedMs(): number | undefined {
    const usualMs = this.usualMs();
    if (usualMs === undefined || this.hasShutDown) return usualMs;
    const leaving = takingQuorumAlong(this.store);
    if (leaving.length === 0) return usualMs;
    // Nobody can take anything from a member without a lease, so its instances may run on while the cluster has no quorum.
    return leaving.includes(this.thisMember.id) ? Math.max(usualMs, ABSENCE_MS) : undefined;
  }

  private promise(leaseMs: number | undefined): Promise<void> {
    return this.store.transaction(async (tx) => putLease(tx, this.thisMember.id, leaseMs));
  }
}
