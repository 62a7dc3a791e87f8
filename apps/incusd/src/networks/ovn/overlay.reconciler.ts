import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { OvnDriver } from '@incus/drivers/network/ovn/ovn.driver.js';
import { Log } from '../../log.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { StoreOf } from '../../store.port.js';
import { DEVICE_TABLES } from '../core/device-tables.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';
import { NetworkMaker } from '../reconcile/network-maker.js';
import { NetworkTurns } from '../state/network-turns.js';
import { NetworksHere } from '../state/networks-here.js';
import { NetworksReconciler } from '../reconcile/networks.reconciler.js';
import { PartialFailures } from '../state/partial-failures.js';
import { OvnSettings } from './ovn-settings.js';

/** Changes of others come in groups, and what other members do is followed by their change of our database. */
const SETTLE_MS = 1_000;
/** After each failure, such as an OVN that is not there, the pause doubles up to this. */
const RETRY_MAX_MS = 10_000;
/** A steady stream of changes puts a comparison off for no longer than this. */
const DELAY_MAX_MS = 10_000;

/**
 * Keeps OVN's database as ours has it: what others change there is changed back, a lost database is filled again, and networks
 * that a crash left behind are removed.
 */
@Injectable()
export class OverlayReconciler {
  private timer: NodeJS.Timeout | undefined;
  /** When the planned comparison runs at the latest. */
  private dueMs: number | undefined;
  private retryMs = SETTLE_MS;
  /** A comparison runs or waits for its turn. There is never a second one, because requests wait in the same queue. */
  private isBusy = false;
  /** Something changed after the running comparison began. */
  private isDirty = false;
  private unwatch: (() => void) | undefined;
  private isStopped = false;

  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(OvnSettings) private readonly settings: OvnSettings,
    @Inject(NetworkTurns) private readonly turns: NetworkTurns,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(PartialFailures) private readonly partial: PartialFailures,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.settings.onForeignChange = () => this.lookIn(SETTLE_MS);
    // Writes the ports of NICs that no request wrote, such as those of recovered instances or of an offline member's instances.
    this.unwatch = this.store.watch(({ changes }) => {
      if (changes.some(({ table }) => DEVICE_TABLES.includes(table)) && this.here.all.some(isOverlay)) this.lookIn(SETTLE_MS);
    });
    if (this.store.readNow((view) => listNetworks(view, this.member(), undefined)).some(isOverlay)) this.lookIn(0);
  }

  stop(): void {
    this.isStopped = true;
    this.unwatch?.();
    clearTimeout(this.timer);
    this.driver?.close();
  }

  private get driver(): OvnDriver | undefined {
    const driver = this.drivers.get('ovn');
    return driver instanceof OvnDriver ? driver : undefined;
  }

  private lookIn(delayMs: number): void {
    this.isDirty = true;
    if (this.isStopped || this.isBusy) return;
    clearTimeout(this.timer);
    this.dueMs ??= performance.now() + DELAY_MAX_MS;
    this.timer = setTimeout(() => void this.compare(), Math.max(0, Math.min(delayMs, this.dueMs - performance.now())));
    this.timer.unref();
  }

  private async compare(): Promise<void> {
    this.dueMs = undefined;
    this.isBusy = true;
    const failures = await this.turns.take(() => this.repair()).catch((error: unknown) => [error]);
    this.isBusy = false;
    for (const error of failures) this.log.error({ err: error }, 'could not compare networks with OVN; retrying');
    if (failures.length > 0) this.lookIn(this.retryMs);
    else if (this.isDirty) this.lookIn(SETTLE_MS);
    this.retryMs = failures.length > 0 ? Math.min(2 * this.retryMs, RETRY_MAX_MS) : SETTLE_MS;
  }

  /** @returns Failures of single networks, which do not stop the others. @throws Fault if OVN or the database does not answer */
  private async repair(): Promise<unknown[]> {
    this.isDirty = false;
    const { driver } = this;
    if (this.networks.isAtRest || driver === undefined) return [];
    const read = async (): Promise<NetworkRecord[]> =>
      (await this.store.read((view) => listNetworks(view, this.member(), undefined))).filter(isOverlay);
    const { removed, failures } = await driver.sweep(async () => (await read()).map(({ id }) => id));
    for (const id of removed) this.log.info({ network: id }, 'removed leftovers of a network from OVN');
    for (const network of (await read()).filter((one) => isHere(one, this.member()))) {
      try {
        await this.maker.make(network);
        const reasons = this.partial.of(network).map(({ reason }) => reason);
        if (reasons.length > 0) throw new Fault('internal', reasons.join('; '));
        this.availability.setAvailable(network.id);
      } catch (error) {
        this.availability.setUnavailable(network.id, messageOf(error));
        failures.push(faultFrom(`Network ${quote(network.name)} of project ${quote(network.project)}`, error));
      }
    }
    return failures;
  }
}

const isOverlay = ({ type }: NetworkRecord): boolean => type === 'ovn';

const isHere = ({ members }: NetworkRecord, member: string): boolean =>
  members.some(({ name, state }) => name === member && state === 'created');
