import { Inject, Injectable } from '@nestjs/common';
import { patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { findNetworkById, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { nicAddressesKey } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { StoredNetwork } from '@incus/drivers/network/ovn/stored-network.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworkSpecs } from '../reconcile/network-specs.js';
import { NetworkNics } from '../core/network-nics.js';

/** Lets the OVN driver read networks from the cluster's database and store the addresses of NICs there. */
@Injectable()
export class StoredNetworks {
  constructor(
    @StoreOf private readonly store: Store,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkNics) private readonly nics: NetworkNics,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
  ) {}

  of(id: number): StoredNetwork {
    const networkIn = (view: View): NetworkRecord | undefined => findNetworkById(view, this.member(), id);
    const contentIn = (view: View) => {
      const network = networkIn(view);
      const nics = network === undefined ? [] : this.nics.on(network.project, network.name, view);
      return { config: network?.config ?? {}, nics: nics.toSorted((a, b) => a.instanceId - b.instanceId) };
    };
    const content = remembered(contentIn);
    return {
      catchUp: () => this.store.read(() => undefined),
      spec: () => {
        const network = this.store.readNow(networkIn);
        return network && this.specs.of(network);
      },
      nics: () => content(this.store).nics,
      storeAddresses: async (choose) => {
        const now = content(this.store);
        if (choose(now.config, now.nics).size === 0) return;
        await this.store.transaction(async (tx) => {
          const { config, nics } = contentIn(tx);
          for (const [{ instanceId, device }, addresses] of choose(config, nics))
            patchInstanceConfig(tx, instanceId, { [nicAddressesKey(device)]: addresses.join() });
        });
      },
    };
  }
}
