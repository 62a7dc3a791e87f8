import { Injectable } from '@nestjs/common';
import { nicAddressesKey } from '@incus/db/repositories/nic-addresses.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { NetworkNics } from '../../../networks/nic-attachments.port.js';
import { StoreOf } from '../../../store.port.js';
import { nicsOn } from '../../../networks/core/network-devices.js';
import { reservation } from './nic-reservations.js';

/** Which interfaces of which instances are on a network. */
@Injectable()
export class InstanceNetworkNics implements NetworkNics {
  constructor(@StoreOf private readonly store: Store) {}

  on(project: string, network: string, view?: View): ReturnType<NetworkNics['on']> {
    if (view === undefined) return this.store.readNow((now) => this.on(project, network, now));
    const nics = nicsOn(view, { project, name: network }).map(({ instanceId, device, options, uuid, hwaddr, addresses, ...instance }) => {
      const expandedConfig = { 'volatile.uuid': uuid, [`volatile.${device}.hwaddr`]: hwaddr, [nicAddressesKey(device)]: addresses };
      return {
        ...reservation({ ...instance, expandedConfig }, device, options),
        ...{ instanceId, hostname: instance.name, project: instance.project, location: instance.location },
      };
    });
    // One that has no address yet gets it before it is used: a whole network must not fail for it.
    return nics.filter(({ hwaddr }) => hwaddr !== '');
  }
}
