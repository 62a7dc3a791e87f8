import { Inject, Injectable } from '@nestjs/common';
import { within } from '@incus/base/within.js';
import type { FloatingHolder } from '@incus/db/repositories/networks/floating-holders.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { until } from '../../core/deadline.js';
import { Loop } from '../../core/loop.js';
import { rounds } from '../../core/member/rounds.js';
import { LISTENER_TABLES } from '../../networks/listeners/mesh-targets.js';
import { StoreOf } from '../../core/store.port.js';
import { AddressTasks } from './address-tasks.js';
import { FloatingClaims } from './floating-claims.js';
import { FloatingLeases } from './floating-leases.js';
import { FloatingWishes, type Wish } from './floating-wishes.js';
import { FloatingHolders } from './floating-holders.js';

type Task = (signal: AbortSignal) => Promise<void>;

const ROUND_MS = 100;
/** The member of a target has this long to take a new address first. */
const HEAD_START_MS = 300;
/** The same for the home of an address that follows its targets. It must also probe the LAN in that time. */
const HOME_START_MS = 1_500;
/** A shutdown waits this long for other members to take its addresses, because it may end the quorum. */
const HANDOVER_MS = 2_000;

/** A failure to write the rules of the API and the proxy is reported and retried like that of an address. */
const RULES = 'rules';

const TABLES: ReadonlySet<string> = new Set([...LISTENER_TABLES, 'networks_config', 'config']);
const MEMBER_TABLES: ReadonlySet<string> = new Set(['floating_holders', 'nodes', 'nodes_roles', 'nodes_shutdowns', 'nodes_restarts']);

/** Decides which floating addresses this member takes, keeps and gives up. Every member does so for itself (decision 80). */
@Injectable()
export class FloatingReconciler {
  private readonly passes = new Loop(
    () => this.pass(),
    (error) => this.tasks.run(RULES, () => Promise.reject(error as Error)),
  );
  /** Addresses that had a holder, so that their clients are waiting. */
  private readonly known = new Set<string>();
  /** By address, the home that has had its chance to take it. A member that cannot hold it must not make it flap. */
  private readonly offered = new Map<string, number>();
  private isLeaving = false;
  private isStopping = false;
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(FloatingHolders) private readonly holders: FloatingHolders,
    @Inject(FloatingWishes) private readonly wishes: FloatingWishes,
    @Inject(FloatingLeases) private readonly leases: FloatingLeases,
    @Inject(FloatingClaims) private readonly claims: FloatingClaims,
    @Inject(AddressTasks) private readonly tasks: AddressTasks,
  ) {}

  /** Whether the host may have the address only as its holder. */
  isFloating(address: string): boolean {
    return this.holders.rows.has(address) || this.leases.linkOf(address) !== undefined;
  }

  /** Call when the networks are up and the API is served. */
  start(): void {
    const readAgain = (): void => {
      this.wishes.forget();
      this.readHolders();
      void this.passes.now();
    };
    const hear = ({ changes }: Commit): void => {
      if (changes.some((change) => TABLES.has(change.table) || this.wishes.concernsTarget(change))) this.wishes.forget();
      else if (!changes.some(({ table }) => MEMBER_TABLES.has(table))) return;
      this.readHolders();
      void this.passes.now();
    };
    this.unwatch = this.store.watch(hear, { onGap: readAgain });
    this.tasks.onEnded = () => void this.passes.now();
    this.wishes.services.proxy.onChange = () => void this.passes.now();
    this.leases.onFailure = readAgain;
    readAgain();
    for (const { address, nodeId } of this.holders.rows.values())
      if (nodeId !== this.wishes.self) this.tasks.run(address, () => this.claims.dropLeftover(address));
  }

  /** For a shutdown of the host: other members take the addresses at once. */
  async leave(): Promise<void> {
    const held = this.leases.addresses;
    this.isLeaving = true;
    await this.passes.now();
    const isSettled = (address: string): boolean => {
      const holder = this.holders.rows.get(address);
      return holder === undefined ? !this.holders.hasOtherMembers : holder.nodeId !== this.wishes.self;
    };
    await until(() => this.tasks.isIdle && held.every(isSettled), HANDOVER_MS, 20);
  }

  /** For a stop of the daemon alone. Call first: the other daemons may be stopping too. @throws Fault `unavailable` without a quorum */
  async stay(): Promise<void> {
    this.isStopping = true;
    await within(HANDOVER_MS, this.leases.promiseAbsence());
  }

  async stop(): Promise<void> {
    await until(() => !this.holders.dependOn(this.wishes.self), HANDOVER_MS, 20);
    this.unwatch?.();
    await Promise.all([this.passes.stop(), this.tasks.stop()]);
    await this.leases.stop();
  }

  private readHolders(): void {
    this.holders.read();
    for (const address of this.holders.rows.keys()) this.known.add(address);
  }

  private async pass(): Promise<void> {
    // Its long hold must not come after a short one.
    this.holders.noteContact();
    const { services } = this.wishes;
    const ports = this.isLeaving ? [] : services.wanted;
    // The rules guard an address for as long as the host has it.
    const wouldExpose = (held: string): boolean => services.guarded.includes(held) && !ports.some(({ address }) => address === held);
    if (!this.tasks.has(RULES) && !this.leases.addresses.some(wouldExpose)) await services.write(ports);
    const wishes = this.isLeaving ? new Map<string, Wish>() : this.wishes.now();
    const addresses = new Set([
      ...wishes.keys(),
      ...this.holders.rows.keys(),
      ...this.leases.addresses,
      ...this.tasks.failed,
      ...this.wishes.lostLinks.keys(),
    ]);
    for (const address of addresses) if (!this.tasks.has(address)) this.settle(address, wishes.get(address));
    for (const address of this.known) if (!addresses.has(address)) this.known.delete(address);
    for (const [address, home] of this.offered) if (wishes.get(address)?.home !== home) this.offered.delete(address);
    // Also for listeners that this member cannot hold now: it may get an interface in their subnet.
    if (addresses.size > 0 || this.wishes.hasCandidates) this.passes.every(rounds(this.store, ROUND_MS));
    else this.passes.cancel();
    if ([...wishes].some(([address, { isReady }]) => !isReady && !this.holders.rows.has(address))) this.passes.after(ROUND_MS);
  }

  private settle(address: string, wish: Wish | undefined): void {
    const task = this.taskFor(address, wish);
    const lost = this.wishes.lostLinks.get(address);
    if (task !== undefined || lost === undefined || this.holders.rows.has(address)) return this.tasks.run(address, task);
    this.tasks.note(address, `Interface "${lost}" has no carrier, or no address in the subnet of ${address}`);
  }

  private taskFor(address: string, wish: Wish | undefined): Task | undefined {
    const holder = this.holders.rows.get(address);
    if (holder?.nodeId === this.wishes.self) return this.ownTask(holder, wish);
    if (this.leases.linkOf(address) !== undefined) return () => this.leases.forget(address);
    if (wish?.isReady !== true) return undefined;
    if (holder !== undefined)
      return this.holders.isAbandoned(address, wish.link) ? (signal) => this.claims.takeOver(holder, wish.link, signal) : undefined;
    return async (signal) => {
      if (this.hasOtherHome(wish)) {
        this.offered.set(address, wish.home);
        await until(() => signal.aborted || this.holders.rows.has(address), HOME_START_MS, 20);
      } else if (!wish.isPreferred && !this.known.has(address)) await clock.sleep(HEAD_START_MS, signal);
      if (!this.holders.rows.has(address)) await this.claims.takeFree(address, wish.link, signal);
    };
  }

  private ownTask(holder: FloatingHolder, wish: Wish | undefined): Task | undefined {
    const { address, link, promisedMs } = holder;
    const failure = this.leases.failureOf(address);
    // The pause after a failure lets a different member take the address.
    if (failure !== undefined) return () => this.leases.release(address, link).then(() => Promise.reject(failure));
    if (!this.isLeaving && this.wishes.lostLinks.get(address) === link) return (signal) => this.giveUpIfStillLost(holder, signal);
    if (wish?.isReady !== true || wish.link !== link) return (signal) => this.claims.giveUp(holder, signal);
    if (this.leases.linkOf(address) === undefined) return (signal) => this.claims.resume(holder, signal);
    if (this.isStopping) return undefined;
    if (this.hasOtherHome(wish) && this.offered.get(address) !== wish.home) return (signal) => this.claims.giveUp(holder, signal);
    const { rivals } = this.wishes;
    return this.leases.needsPromise(address, rivals, promisedMs) ? () => this.leases.promise(address, rivals) : undefined;
  }

  private hasOtherHome(wish: Wish): wish is Wish & { readonly home: number } {
    return wish.home !== undefined && wish.home !== this.wishes.self && this.holders.isHeard(wish.home);
  }

  /** If the quorum has gone with the carrier, no other member can have the address, and it stays here with its connections. */
  private async giveUpIfStillLost(holder: FloatingHolder, signal: AbortSignal): Promise<void> {
    await this.store.caughtUp(0);
    this.wishes.forget();
    if (this.wishes.now().get(holder.address)?.link !== holder.link) await this.claims.giveUp(holder, signal);
  }
}
