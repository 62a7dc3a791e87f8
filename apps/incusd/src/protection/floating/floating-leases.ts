import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import {
  deleteHolder,
  findHolder,
  listHolders,
  putHolder,
  UNLIMITED,
} from '@incus/db/repositories/networks/floating-holders.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Lan, monotonicMs } from '@incus/drivers/network/floating/lan.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { LanOf } from '../../networks/listeners/lan.port.js';
import { StoreOf } from '../../core/store.port.js';
import { ABSENCE_MS } from '../healing/terms.js';
import { KERNEL_DELAY_MS, LEASE_MS, RENEW_MS, ROUTED_ABSENCE_MS, WITHOUT_QUORUM_MS } from './lease-times.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { ingressFloatingAddress } from '../../networks/listeners/ingress-ports.js';
import { API_ADDRESS_KEY } from '../../networks/listeners/listener-checks.js';

/** An unlimited hold is renewed only to put the address back if it was deleted from its interface. */
const RENEW_UNLIMITED_MS = 20_000;

/** Who could take an address over: `none` on the only server, `absent` before a stop that ends the quorum. */
export type Rivals = 'present' | 'absent' | 'none';

interface Hold {
  /** Empty for an address that is only announced by BGP. */
  readonly link: string;
  /** Unless `present`, the database has this member's promise of {@link UNLIMITED}, and no transaction is taking it back. */
  rivals: Rivals;
  /** The end of the promise that this daemon has made for its absence. */
  absentUntilMs?: number;
  /** When the host loses the address. Undefined until the first renewal: an earlier daemon may have left any lifetime. */
  untilMs: number | undefined;
  /** Of the last renewal. */
  failure?: Error | undefined;
}

/**
 * The floating addresses that this member holds.
 *
 * 1. The host has an address only until {@link LEASE_MS} after the member last asked for its quorum and then found itself as the holder.
 * 2. A longer hold is promised in the database before it begins, and the promise is taken back only after it has ended.
 * 3. Such a hold gives way when a different host has the address, also without the daemon.
 * 4. A crash of the daemon turns a lease into such a hold, without a promise.
 * 5. A renewal writes nothing and starts no process.
 */
@Injectable()
export class FloatingLeases {
  /** Called when a renewal has failed: see {@link failureOf}. */
  onFailure: () => void = () => undefined;
  /** Called when the member has not confirmed its quorum for a whole lease, and when it has done so again. */
  onLapse: (isLapsed: boolean) => void = () => undefined;
  private isLapsed = false;
  private readonly holds = new Map<string, Hold>();
  private readonly renewals = new Loop(
    () => this.renew(),
    (err) => {
      this.log.error({ err }, 'could not renew floating addresses');
      this.renewals.after(RENEW_MS);
    },
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @LanOf private readonly lan: Lan,
    @Log private readonly log: Log,
  ) {}

  get addresses(): string[] {
    return [...this.holds.keys()];
  }

  /** Undefined for an address that is not held. */
  linkOf(address: string): string | undefined {
    return this.holds.get(address)?.link;
  }

  /** Why the host does not have the address, such as an interface without a carrier. */
  failureOf(address: string): Error | undefined {
    return this.holds.get(address)?.failure;
  }

  /** Call only when this member has the row, and the lease of the former holder is over. */
  begin(address: string, link: string): Promise<void> {
    this.holds.set(address, { link, rivals: 'present', untilMs: undefined });
    this.log.info({ address, link }, 'holding a floating address');
    return this.renewNow();
  }

  /** Frees the address, so that the next holder need not wait. Call only when the lease of the former holder is over. */
  async release(address: string, link: string): Promise<void> {
    this.holds.delete(address);
    if (link !== '') await this.lan.drop(link, address);
    await this.store.transaction(async (tx) => deleteHolder(tx, address, this.thisMember.id));
    this.log.info({ address }, 'released a floating address');
  }

  /** Takes the address from the host and leaves the database alone. */
  async forget(address: string): Promise<void> {
    const link = this.linkOf(address);
    this.holds.delete(address);
    if (link) await this.lan.drop(link, address);
  }

  /** Whether {@link promise} has something to do. @param promisedMs As the database has it. */
  needsPromise(address: string, rivals: Rivals, promisedMs: number): boolean {
    return this.holds.get(address)?.rivals !== rivals || promisedMs !== (rivals === 'present' ? 0 : UNLIMITED);
  }

  /** Makes a hold independent of the quorum, or dependent on it again. @throws Fault `unavailable` without a quorum */
  async promise(address: string, rivals: Rivals): Promise<void> {
    const hold = this.holds.get(address);
    if (hold === undefined) return;
    if (rivals !== 'present') {
      if ((await this.storePromise([address], UNLIMITED)).length === 0) return;
      hold.rivals = rivals;
      // The quorum may not last until a renewal.
      return this.extend(address, Infinity);
    }
    hold.rivals = rivals;
    await this.renewNow();
    if (hold.absentUntilMs !== undefined || hold.failure !== undefined) return;
    if (!Number.isFinite(hold.untilMs)) throw new Fault('unavailable', 'The hold stays as it is until this member has a quorum');
    await this.storePromise([address], 0);
  }

  /** Keeps the addresses on the host until the next daemon has started. @throws Fault `unavailable` without a quorum */
  async promiseAbsence(): Promise<void> {
    const limited = [...this.holds].filter(([, { rivals }]) => rivals !== 'none');
    for (const promisedMs of new Set(limited.map(([, hold]) => this.absenceMsOf(hold)))) {
      const group = new Map(limited.filter(([, hold]) => this.absenceMsOf(hold) === promisedMs));
      const untilMs = monotonicMs() + promisedMs - KERNEL_DELAY_MS;
      const promised = await this.storePromise([...group.keys()], promisedMs);
      for (const [address, hold] of group) {
        if (!promised.includes(address)) continue;
        hold.rivals = 'present';
        hold.absentUntilMs = untilMs;
        await this.extend(address, untilMs);
      }
    }
  }

  /** The promise counts from here, if the member still has its quorum. */
  async stop(): Promise<void> {
    try {
      await this.promiseAbsence();
    } catch (error) {
      if ([...this.holds.values()].some(({ untilMs = 0 }) => untilMs <= monotonicMs() + LEASE_MS)) throw error;
    } finally {
      await this.renewals.stop();
      await this.lan.close();
    }
  }

  /** The API has ended with the daemon, so its address moves, unless the proxy serves there too. */
  private afterCrashMsOf(address: string): number {
    const config = this.store.readNow(readServerConfig);
    const isOfApi = address === canonicalValue(config[API_ADDRESS_KEY] ?? '') && address !== ingressFloatingAddress(config);
    return isOfApi ? 0 : ABSENCE_MS;
  }

  private absenceMsOf({ link }: Hold): number {
    return link === '' ? ROUTED_ABSENCE_MS : ABSENCE_MS;
  }

  /** @returns The addresses that are still this member's. */
  private storePromise(addresses: readonly string[], promisedMs: number): Promise<string[]> {
    return this.store.transaction(async (tx) => {
      const own = addresses.flatMap((address) => findHolder(tx, address) ?? []).filter(({ nodeId }) => nodeId === this.thisMember.id);
      for (const row of own) if (promisedMs > 0 || row.promisedMs !== promisedMs) putHolder(tx, { ...row, promisedMs });
      return own.map(({ address }) => address);
    });
  }

  private renewNow(): Promise<void> {
    this.renewals.cancel();
    return this.renewals.now();
  }

  private async renew(): Promise<void> {
    if (this.holds.size === 0) return;
    // What is read may be as old as the question.
    const askedAtMs = monotonicMs();
    if (!(await this.confirm())) return this.renewals.after(WITHOUT_QUORUM_MS);
    const own = new Set(this.store.readNow(listHolders).flatMap(({ address, nodeId }) => (nodeId === this.thisMember.id ? [address] : [])));
    await Promise.all(
      [...this.holds].map(([address, { rivals, absentUntilMs = 0 }]) =>
        own.has(address)
          ? this.extend(address, rivals === 'present' ? Math.max(absentUntilMs, askedAtMs + LEASE_MS) : Infinity)
          : this.forget(address),
      ),
    );
    const isAtRest = [...this.holds.values()].every(({ untilMs }) => untilMs === Infinity);
    this.renewals.after(isAtRest ? RENEW_UNLIMITED_MS : Math.max(0, askedAtMs + RENEW_MS - monotonicMs()));
  }

  private async confirm(): Promise<boolean> {
    const isConfirmed = await this.store.caughtUp(0).then(
      () => true,
      (error: unknown) => (error instanceof Fault && error.kind === 'unavailable' ? false : Promise.reject(error as Error)),
    );
    const isLapsed = !isConfirmed && [...this.holds.values()].some(({ untilMs = Infinity }) => untilMs < monotonicMs());
    if (isLapsed === this.isLapsed) return isConfirmed;
    this.isLapsed = isLapsed;
    if (isLapsed) this.log.warn({ addresses: this.addresses }, 'floating addresses have ended, because this member has no quorum');
    this.onLapse(isLapsed);
    return isConfirmed;
  }

  private async extend(address: string, untilMs: number): Promise<void> {
    const hold = this.holds.get(address);
    if (hold === undefined) return;
    const order = hold.rivals !== 'none' && untilMs > monotonicMs() + LEASE_MS ? 'watch' : 'hold';
    try {
      if (hold.link === '' || (await this.lan[order](hold.link, address, untilMs, this.afterCrashMsOf(address)))) hold.untilMs = untilMs;
      hold.failure = undefined;
    } catch (error) {
      hold.failure = error as Error;
      this.onFailure();
    }
  }
}
