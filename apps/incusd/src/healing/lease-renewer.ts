import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findFence, findLeaseMs, putLease } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { Watchdog, WATCHDOG_MS } from '@incus/drivers/instance/lease/watchdog.js';
import { clock } from '../clock.js';
import { until } from '../deadline.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { pauseForRound } from '../member/rounds.js';
import { Settings } from '../config/settings.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { Log } from '../log.js';
import { StoreOf } from '../store.port.js';
import { FenceRecovery } from './fence-recovery.js';
import { takingQuorumAlong } from './leaving-quorum.js';
import { healingThresholdMs, leaseMsOf } from './terms.js';

/** Renewals per lease, so that one or two failed renewals do not end it. */
const ROUNDS_PER_LEASE = 6;
const ROUND_MS_MAX = 5_000;
/** Pause between looks at the configuration while healing is off. */
const IDLE_MS = 2_000;
const WITHOUT_CLUSTER_MS = 100;
/** Longest time that the start of the daemon waits for a lease. */
const START_MS = 20_000;
/** Longest time that the start of an instance waits for it: a member that has just come back needs a moment. */
const RENEWED_MS = 10_000;
const RENEWED_LOOK_MS = 20;

/**
 * Renews this member's lease. When the lease expires, the member stops its instances on shared pools or with copies, so that
 * other members can start them. See `nodes-leases.repository.ts`, and `docs/decisions/0013-healing.md` for why nothing runs twice.
 */
@Injectable()
export class LeaseRenewer {
  private readonly lease: MemberLease;
  private readonly watchdog: Watchdog;
  private readonly stopped = new AbortController();
  private rounds: Promise<void> = Promise.resolve();
  /** The last round found nothing to renew. Only this member itself could promise a lease since then. */
  private isIdle = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(FenceRecovery) private readonly recovery: FenceRecovery,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
    this.watchdog = new Watchdog(paths.run);
  }

  /** Call before any instance is started: a lease outlives the daemon and a reboot. */
  async start(): Promise<void> {
    this.runtime.leaseRenewed = (signal) => this.renewed(signal);
    this.runtime.leaseEpoch = this.lease.current?.epoch ?? this.runtime.leaseEpoch;
    const isPromised = this.store.readNow((view) => findLeaseMs(view, this.thisMember.id)) !== undefined;
    if (isPromised && this.lease.current === undefined) this.lease.extend(0n, this.runtime.leaseEpoch);
    for (const deadline = performance.now() + START_MS; performance.now() < deadline; ) {
      const pauseMs = await this.round();
      if (this.lease.current?.state !== 'expired') break;
      await clock.sleep(Math.min(pauseMs ?? 100, 100));
    }
    this.rounds = this.goOn();
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await this.rounds;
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
    // A member that shuts down waits for the others to decide on their leases.
    const unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'nodes_shutdowns') && wake()));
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
  private async round(): Promise<number | undefined> {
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
    if (this.isIdle && this.wantedMs() === undefined) return undefined;
    const { id } = this.thisMember;
    // What is read may be as old as the question.
    const askedAtNs = process.hrtime.bigint();
    // Without patience: an answer that comes late extends nothing.
    await this.store.caughtUp(0);
    const { fence, promisedMs } = this.store.readNow((view) => ({ fence: findFence(view, id), promisedMs: findLeaseMs(view, id) }));
    if (fence !== undefined) {
      await this.recovery.lift(fence);
      return 0;
    }
    const wantedMs = this.wantedMs();
    this.isIdle = wantedMs === undefined;
    if (wantedMs === undefined) {
      if (promisedMs !== undefined) await this.promise(undefined);
      if (this.lease.current !== undefined) this.lease.end();
      return undefined;
    }
    // Others go by what was promised so far, until they know better.
    const leaseMs = Math.min(wantedMs, promisedMs ?? wantedMs);
    const untilNs = askedAtNs + BigInt(leaseMs) * 1_000_000n;
    if (this.lease.current === undefined) this.lease.extend(untilNs, this.runtime.leaseEpoch);
    await this.lease.guard();
    this.lease.extend(untilNs, this.runtime.leaseEpoch);
    // A fence that dies at the last moment of the lease leaves the instances to the watchdog, and the others wait for that.
    const toPromiseMs = wantedMs + (this.watchdog.isRequested ? WATCHDOG_MS : 0);
    if (promisedMs !== toPromiseMs) await this.promise(toPromiseMs);
    this.recovery.startFenced(this.stopped.signal);
    return Math.min(leaseMs / ROUNDS_PER_LEASE, ROUND_MS_MAX);
  }

  private wantedMs(): number | undefined {
    const { isClustered, isWitness } = this.thisMember;
    const thresholdMs = isClustered && !isWitness ? healingThresholdMs(globalConfigNow(this.store)) : undefined;
    if (thresholdMs === undefined) return undefined;
    // Nobody can take anything from a member without a lease, so its instances may run on while the cluster has no quorum.
    const leaving = takingQuorumAlong(this.store);
    return leaving.length > 0 && !leaving.includes(this.thisMember.id) ? undefined : leaseMsOf(thresholdMs);
  }

  private promise(leaseMs: number | undefined): Promise<void> {
    return this.store.transaction(async (tx) => putLease(tx, this.thisMember.id, leaseMs));
  }
}
