import { readdir } from 'node:fs/promises';
import { Inject, Injectable } from '@nestjs/common';
import { messageOf, notFound } from '@incus/base/fault.js';
import { bridgeNetworkNameError, networkNameError } from '@incus/api/values/names.js';
import { findNetworkById, listNetworks, type NetworkRecord, setNetworkMemberState } from '@incus/db/repositories/networks.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../../member/apply-failures.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { Settings } from '../../config/settings.js';
import { networkEvent } from '../core/network-events.js';
import { Log } from '../../log.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { StoreOf } from '../../store.port.js';
import { AddressSetsHere } from '../rules/address-sets-here.js';
import { DEVICE_TABLES } from '../core/device-tables.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NetworkMaker } from './network-maker.js';
import { NetworksHere } from '../state/networks-here.js';
import { NetworkTurns } from '../state/network-turns.js';
import { PartialFailures } from '../state/partial-failures.js';

/** As the contract: what is not up is tried again this often. */
const RETRY_MS = 60_000;

const TABLES: ReadonlySet<string> = new Set([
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

const stateHere = (network: NetworkRecord, member: string) => network.members.find((one) => one.name === member)?.state;

const objectOf = ({ project, name }: NetworkRecord): AppliedObject => ({ type: 'network', project, name });

/**
 * Makes this member's networks match the database.
 *
 * 1. A network that cannot be brought up is `Unavailable`, with a warning. The others are still applied, and it is retried.
 * 2. What a crash interrupted is finished: a network that was being created or changed is made as the database has it, what
 *    was being removed or renamed away and is not in the database is taken off the host.
 * 3. What other members change is followed, and what they changed while this one was away.
 * 4. Stopping the daemon leaves networks as they are. Only a shutdown of everything takes them down.
 */
@Injectable()
export class NetworksReconciler {
  private retry: NodeJS.Timeout | undefined;
  private unwatch: (() => void) | undefined;
  /** The member is empty: its networks are down until it is used again. */
  private isSuspended = false;
  /** The database is being exchanged for another: what it says is not to be followed. */
  private isHeld = false;
  private isStopped = false;
  private readonly failures = new ApplyFailures();

  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
    @Inject(NetworkTurns) private readonly turns: NetworkTurns,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(AddressSetsHere) private readonly sets: AddressSetsHere,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(PartialFailures) private readonly partial: PartialFailures,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  async start(): Promise<void> {
    await this.removeStrays();
    this.isSuspended = this.thisMember.isEvacuated;
    // At once: each waits mostly for programs, and the daemon answers nobody before they are done.
    for (const isOverlay of this.isSuspended ? [] : [false, true])
      await Promise.all(
        this.own()
          .filter(({ type }) => (type === 'ovn') === isOverlay)
          .map((network) => this.bringUp(network)),
      );
    if (this.availability.unavailable.size > 0) this.tryAgainLater();
    // Peers of an OVN network have the routes of its interfaces.
    const concerns = ({ changes }: Commit): boolean =>
      changes.some(({ table }) => TABLES.has(table)) ||
      (changes.some(({ table }) => DEVICE_TABLES.includes(table)) && this.here.all.some(({ type }) => type === 'ovn'));
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && this.reconcileInBackground()), {
      onGap: () => this.reconcileInBackground(),
    });
  }

  stop(): void {
    this.isStopped = true;
    this.unwatch?.();
    clearTimeout(this.retry);
    this.retry = undefined;
  }

  /** Makes this member's part of a network now, whatever the others have. Does nothing when it is there. @throws Fault with the reason. */
  make(id: number): Promise<void> {
    return this.turns.take(async () => {
      const network = this.ofMember().find((one) => one.id === id);
      if (network === undefined) throw notFound('Network not found');
      if (stateHere(network, this.member()) !== 'created') await this.makeHere(network);
    });
  }

  /** Resolves when everything the database said at the call has been tried, to what could not be applied. */
  reconcile(): Promise<ApplyFailure[]> {
    return this.turns.take(() => this.pass());
  }

  /** Leaves the networks of this member as they are, whatever the database says, until {@link release}. */
  async hold(): Promise<void> {
    this.isHeld = true;
    await this.turns.take(() => Promise.resolve());
  }

  /** The networks of this member are to be left alone: it is empty, or its database is being exchanged. */
  get isAtRest(): boolean {
    return this.isHeld || this.isSuspended;
  }

  /** Follows the database again. @param isAnother It was exchanged for another one. */
  async release(isAnother: boolean): Promise<void> {
    if (isAnother) {
      this.here.rekey(this.ofMember());
      this.availability.forgetAll();
      this.partial.keepOnly(new Set());
    }
    this.isHeld = false;
    await this.reconcile();
  }

  private reconcileInBackground(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not reconcile networks'));
  }

  private async pass(): Promise<ApplyFailure[]> {
    if (this.isHeld) return [];
    const ofSets = await this.sets.reconcile();
    const own = this.isSuspended ? [] : this.own();
    for (const network of own) {
      const isHere = this.here.isAs(network) && stateHere(network, this.member()) === 'created';
      await (isHere ? this.followRules(network) : this.bringUp(network));
    }
    const known = new Set(this.ofMember().map((network) => network.id));
    const deleted = this.here.all.filter((one) => !known.has(one.id));
    for (const network of deleted) await this.takeAway(network);
    this.failures.keepOnly([...own, ...deleted].map(objectOf));
    this.partial.keepOnly(known);
    const failures = [...ofSets, ...this.failures.all, ...own.flatMap((network) => this.partial.of(network))];
    if (failures.length > 0 || this.availability.unavailable.size > 0) this.tryAgainLater();
    return failures;
  }

  private async takeAway(network: NetworkRecord): Promise<void> {
    try {
      await networkDriver(this.drivers, network.type).remove(network);
      this.here.forget(network.id);
      this.availability.setAvailable(network.id);
      this.failures.clear(objectOf(network));
    } catch (error) {
      this.failures.note(objectOf(network), error, { wanted: 'deleted', revision: this.store.revision });
      this.log.error({ err: error, network: network.name }, 'could not remove a deleted network from this member');
    }
  }

  /** Takes all networks of this member down, keeping what they remember: the host is about to go, or the daemon for good. */
  async shutdown(): Promise<void> {
    this.stop();
    await this.turns.take(() => this.takeDown());
  }

  /** The member has been evacuated: its networks go down, and stay so over a restart, until {@link resume}. */
  async suspend(): Promise<void> {
    this.isSuspended = true;
    await this.turns.take(() => this.takeDown());
  }

  /** What cannot be brought up is `Unavailable` and tried again, as at a start. */
  async resume(): Promise<void> {
    this.isSuspended = false;
    await this.turns.take(async () => {
      for (const network of this.own()) await this.bringUp(network);
    });
    if (this.availability.unavailable.size > 0) this.tryAgainLater();
  }

  private async takeDown(): Promise<void> {
    for (const network of this.own()) {
      try {
        await networkDriver(this.drivers, network.type).stop(network);
      } catch (error) {
        this.log.error({ err: error, network: network.name, project: network.project }, 'could not stop a network');
      }
    }
  }

  /** This member's, as far as they have been created; those that are built on others come last. */
  private own(): NetworkRecord[] {
    const created = this.ofMember().filter((network) => network.state === 'created');
    return created.sort((a, b) => Number(a.type === 'ovn') - Number(b.type === 'ovn'));
  }

  private ofMember(): NetworkRecord[] {
    return this.store
      .readNow((view) => listNetworks(view, this.member(), undefined))
      .filter((network) => stateHere(network, this.member()) !== undefined);
  }

  private bringUp(network: NetworkRecord): Promise<void> {
    return this.attempt(network, () => this.makeHere(network));
  }

  private followRules(network: NetworkRecord): Promise<void> {
    return this.attempt(network, () => this.maker.followRules(network));
  }

  private async attempt(network: NetworkRecord, work: () => Promise<void>): Promise<void> {
    try {
      await work();
      this.failures.clear(objectOf(network));
    } catch (error) {
      this.failures.note(objectOf(network), error, { wanted: this.maker.wantedOf(network), revision: this.store.revision });
      this.availability.setUnavailable(network.id, messageOf(error));
      this.log.error({ err: error, network: network.name, project: network.project }, 'could not start a network');
    }
  }

  private async makeHere(network: NetworkRecord): Promise<void> {
    await this.maker.make(network);
    if (this.partial.of(network).length === 0) this.availability.setAvailable(network.id);
    if (stateHere(network, this.member()) === 'created') return;
    await this.store.transaction(async (tx) => {
      if (findNetworkById(tx, this.member(), network.id) === undefined) return;
      await setNetworkMemberState(tx, this.member(), network.id, 'created');
      // In a cluster it is announced once, by the member that was asked for it.
      if (this.thisMember.isClustered) return;
      const path = ['networks', network.name];
      tx.emit(networkEvent(undefined, { action: 'network-created', path, project: network.project }));
    });
  }

  /** A planned retry stays: frequent changes must not put it off. */
  private tryAgainLater(): void {
    if (this.isStopped) return;
    this.retry ??= setTimeout(() => {
      this.retry = undefined;
      this.tryAgain().catch((error: unknown) => this.log.error({ err: error }, 'could not apply a network to this member'));
    }, RETRY_MS).unref();
  }

  private async tryAgain(): Promise<void> {
    for (const id of [...this.availability.unavailable.keys()]) {
      await this.turns.take(async () => {
        if (this.isAtRest) return;
        const network = this.own().find((candidate) => candidate.id === id);
        if (network === undefined) this.availability.setAvailable(id);
        else await this.bringUp(network);
      });
    }
    // Address sets and deleted networks. It plans the next retry.
    if (!this.isStopped) await this.reconcile();
  }

  /** Networks on the host that the database does not know. Their folder is what tells them from other interfaces. */
  private async removeStrays(): Promise<void> {
    const known = new Set(this.own().map((network) => network.name));
    const folders = await readdir(this.settings.paths.networks).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') this.log.error({ err: error }, 'could not look for leftovers of networks');
      return [];
    });
    for (const name of folders) {
      if (known.has(name) || networkNameError(name) !== undefined) continue;
      try {
        // Of which type it was only the folder knows: a bridge's driver removes it last.
        await this.drivers.get('physical')?.remove({ id: 0, name });
        if (bridgeNetworkNameError(name) === undefined) await this.drivers.get('bridge')?.remove({ id: 0, name });
        this.log.info({ network: name }, 'removed leftovers of a network');
      } catch (error) {
        this.log.error({ err: error, network: name }, 'could not remove leftovers of a network; the next start retries it');
      }
    }
  }
}
