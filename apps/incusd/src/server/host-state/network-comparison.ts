import { Inject, Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { hostNameOf, isWireguardName, tunnelNameOf } from '@incus/drivers/network/links/host-names.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../../networks/network-drivers.port.js';
import { ClosedGuestsReconciler } from '../../networks/nics/closed-guests.reconciler.js';
import { NetworkMaker } from '../../networks/reconcile/network-maker.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import { NetworksHere } from '../../networks/state/networks-here.js';
import { Log } from '../../core/log.js';
import { NeighbourSweeper } from './neighbour-sweeper.js';
import { type Difference, repairable, uncompared } from './difference.js';
import { objectName } from '../../core/access/object-name.js';

/** Compares the bridges and helper processes of the networks that are up on this member with their configuration. */
@Injectable()
export class NetworkComparison {
  readonly neighbours: NeighbourSweeper;

  constructor(
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(NetworksReconciler) private readonly reconciler: NetworksReconciler,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(ClosedGuestsReconciler) readonly closedGuests: ClosedGuestsReconciler,
    @Log log: Log,
  ) {
    this.neighbours = new NeighbourSweeper(drivers, log);
  }

  /** Whether an interface of the host belongs to a network. */
  has(name: string): boolean {
    return isWireguardName(name) || this.here.all.map(hostNameOf).some((bridge) => bridge === name || tunnelNameOf(bridge) === name);
  }

  async compare(repair: boolean): Promise<Difference[]> {
    const differences: Difference[] = [];
    await this.reconciler.withRunning(async (networks) => {
      for (const network of networks) {
        const subject = { area: 'network', object: objectName('network', network) };
        try {
          const faults = (await networkDriver(this.drivers, network.type).faults?.(network)) ?? [];
          const restore = repair ? () => this.restore(network, networks) : undefined;
          if (faults.length > 0) differences.push(await repairable(subject, faults.join('. '), restore));
        } catch (error) {
          differences.push(uncompared(subject, error));
        }
      }
    });
    return differences;
  }

  /** OVN networks lose their link to an uplink with its bridge. */
  private async restore(network: NetworkRecord, all: readonly NetworkRecord[]): Promise<void> {
    await this.maker.make(network);
    for (const other of all)
      if (capabilitiesOf(other).routedBy === 'uplink' && other.config['network'] === network.name) await this.maker.make(other);
  }
}
