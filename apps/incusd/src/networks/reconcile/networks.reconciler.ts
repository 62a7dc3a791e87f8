import { Inject, Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { hostNameOf } from '@incus/drivers/network/links/host-names.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import type { ApplyFailure } from '../../core/member/apply-failures.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { DEVICE_TABLES } from '../core/device-tables.js';
import { NetworkLock } from '../state/network-lock.js';
import { NetworkApplier } from './network-applier.js';
import { NetworkLeftovers } from './network-leftovers.js';

/** Unavailable networks are retried this often, as in Incus. */
const RETRY_MS = 60_000;

const TABLES: ReadonlySet<string> = new Set([
  'mesh_endpoints',
  'networks',
  'networks_nodes',
  'networks_config',
  'networks_acls',
  'networks_address_sets',
  'networks_forwards',
  'networks_forwards_config',
  'networks_load_balancers',
  'networks_load_balancers_config',
  'networks_peers',
  'nodes_identities',
  'nodes_roles',
]);

/**
 * Makes this member's networks match the database. It decides when; {@link NetworkApplier} does the work.
 *
 * 1. A network that cannot start is `Unavailable`, with a warning, and is retried. The others are still applied.
 * 2. After a crash, a half-created or half-changed network is applied as the database has it. The remains of a deleted or renamed
 *    network are removed from the host.
 * 3. Changes by other members are applied, including those made while this member was offline.
 * 4. Stopping the daemon leaves networks running. Only a full shutdown or an evacuation takes them down.
 */
@Injectable()
export class NetworksReconciler {
  private readonly retries = new Loop(
    () => this.retryNow(),
    (err) => this.log.error({ err }, 'could not apply a network to this member'),
  );
  private unwatch: (() => void) | undefined;
  /** The member is evacuated: its networks stay down until it is restored. */
  private isSuspended = false;
  /** The database is being replaced, so its content must not be applied. */
  private isHeld = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(NetworkLock) private readonly lock: NetworkLock,
    @Inject(NetworkApplier) private readonly applier: NetworkApplier,
    @Inject(NetworkLeftovers) private readonly leftovers: NetworkLeftovers,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    await this.leftovers.removeAllExcept(new Set(this.applier.created().flatMap((network) => [network.name, hostNameOf(network)])));
    this.isSuspended = this.thisMember.isEvacuated;
    if (!this.isSuspended) await this.applier.startInParallel();
    if (this.applier.unavailable.length > 0) this.retries.after(RETRY_MS);
    const concerns = ({ changes }: Commit): boolean =>
      changes.some(({ table }) => TABLES.has(table)) ||
      (changes.some(({ table }) => DEVICE_TABLES.includes(table)) && this.applier.dependsOnNics);
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.reconcileInBackground()), {
      onGap: () => this.reconcileInBackground(),
    });
  }

  stop(): void {
    this.unwatch?.();
    void this.retries.stop();
  }

  /** Creates this member's part of a network now, without waiting for other members. Does nothing if it exists. @throws Fault */
  make(id: number): Promise<void> {
    return this.lock.take(() => this.applier.create(id));
  }

  /** Applies everything that the database has at the call. @returns What could not be applied. */
  reconcile(): Promise<ApplyFailure[]> {
    return this.lock.take(async () => {
      if (this.isHeld) return [];
      const failures = await this.applier.pass(() => this.isSuspended);
      if (failures.length > 0 || this.applier.unavailable.length > 0) this.retries.after(RETRY_MS);
      return failures;
    });
  }

  /** Runs `work` with the networks that should be up here as they were applied. No network changes during it. */
  withRunning(work: (networks: readonly NetworkRecord[]) => Promise<void>): Promise<void> {
    return this.lock.take(() => work(this.isAtRest ? [] : this.applier.running()));
  }

  /** What is not applied now. */
  get failed(): ApplyFailure[] {
    return this.isAtRest ? [] : this.applier.failed;
  }

  /** Leaves this member's networks as they are, whatever the database says, until {@link release}. */
  async hold(): Promise<void> {
    this.isHeld = true;
    await this.lock.take(() => Promise.resolve());
  }

  /** Whether this member's networks must be left alone: it is evacuated, or its database is being replaced. */
  get isAtRest(): boolean {
    return this.isHeld || this.isSuspended;
  }

  /** Follows the database again. @param wasReplaced Whether the database was replaced since {@link hold}. */
  async release(wasReplaced: boolean): Promise<void> {
    if (wasReplaced) this.applier.adoptNewIds();
    this.isHeld = false;
    await this.reconcile();
  }

  /** Takes all of this member's networks down and keeps their leases, for a full shutdown. */
  async shutdown(): Promise<void> {
    this.stop();
    await this.lock.take(() => this.applier.stopAll());
  }

  /** Takes the networks of an evacuated member down. They stay down, also across a restart, until {@link resume}. */
  async suspend(): Promise<void> {
    this.isSuspended = true;
    await this.lock.take(() => this.applier.stopAll());
  }

  /** Starts the networks again. One that fails is `Unavailable` and is retried. */
  async resume(): Promise<void> {
    this.isSuspended = false;
    await this.lock.take(() => this.applier.startInOrder());
    if (this.applier.unavailable.length > 0) this.retries.after(RETRY_MS);
  }

  private reconcileInBackground(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not reconcile networks'));
  }

  private async retryNow(): Promise<void> {
    for (const id of this.applier.unavailable) await this.lock.take(async () => (this.isAtRest ? undefined : this.applier.retry(id)));
    // The pass retries address sets and deleted networks, and schedules the next retry.
    if (!this.retries.isStopped) await this.reconcile();
  }
}
