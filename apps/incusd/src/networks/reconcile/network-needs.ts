import { Inject, Injectable } from '@nestjs/common';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { getNetworkType } from '@incus/drivers/network/registry.js';
import { objectName } from '../../core/access/object-name.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworksHere } from '../state/networks-here.js';
import type { Need } from '../watches/blocked-traffic.js';
import { NetworkSpecs } from './network-specs.js';

/** Derives from the configuration which traffic of networks must pass a member's firewalls. */
@Injectable()
export class NetworkNeeds {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NetworksHere) private readonly networks: NetworksHere,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
  ) {}

  /** Of the networks that are up on this member. */
  here(): Need[] {
    return this.store.readNow((view) => this.networks.all.toSorted((a, b) => a.id - b.id).map((network) => this.of(view, network)));
  }

  /** @param member Default: this one. */
  of(view: View, network: NetworkRecord, member?: Pick<NodeRecord, 'id' | 'name'>): Need {
    const flows = getNetworkType(network.type).flows(this.specs.withListeners(view, network, member));
    return { owner: objectName('network', network), entity: { type: 'network', id: network.id }, flows };
  }
}
