import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { OvnDriver } from '@incus/drivers/network/ovn/ovn.driver.js';
import { OVN } from '@incus/drivers/network/ovn/ovn.type.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { stateOn } from '../core/member-state.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';
import { NetworkMaker } from '../reconcile/network-maker.js';
import { NetworksReconciler } from '../reconcile/networks.reconciler.js';
import { NetworkAvailability } from '../state/network-availability.js';

export const isOvnNetwork = ({ type }: NetworkRecord): boolean => type === OVN.name;

/**
 * Makes OVN's northbound database match the cluster's: reverts changes by other programs, refills a lost database, and removes
 * networks that a crash left behind.
 */
@Injectable()
export class OverlayRepair {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(NetworksReconciler) private readonly reconciler: NetworksReconciler,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
  ) {}

  hasNetworks(): boolean {
    return this.store.readNow((view) => this.networks(view)).some((network) => stateOn(network, this.member()) !== undefined);
  }

  /**
   * @param onRemoved Called with the ID of each deleted network whose rows were still in OVN.
   * @returns Failures of single networks, which do not stop the others.
   * @throws Fault if OVN or the database does not answer
   */
  async run(onRemoved: (id: number) => void): Promise<unknown[]> {
    const { driver } = this;
    if (this.reconciler.isAtRest || driver === undefined) return [];
    const read = (): Promise<NetworkRecord[]> => this.store.read((view) => this.networks(view));
    const { removed, failures } = await driver.sweep(async () => (await read()).map(({ id }) => id));
    for (const id of removed) onRemoved(id);
    for (const network of (await read()).filter((one) => stateOn(one, this.member()) === 'created')) {
      try {
        const reasons = (await this.maker.make(network)).map(({ reason }) => reason);
        if (reasons.length > 0) throw new Fault('internal', reasons.join('; '));
        this.availability.setAvailable(network.id);
      } catch (error) {
        this.availability.setUnavailable(network.id, messageOf(error));
        failures.push(faultFrom(`Network ${quote(network.name)} of project ${quote(network.project)}`, error));
      }
    }
    return failures;
  }

  /** Closes the connections to OVN. */
  close(): void {
    this.driver?.close();
  }

  private networks(view: View): NetworkRecord[] {
    return listNetworks(view, this.member(), undefined).filter(isOvnNetwork);
  }

  private get driver(): OvnDriver | undefined {
    const driver = this.drivers.get(OVN.name);
    return driver instanceof OvnDriver ? driver : undefined;
  }
}
