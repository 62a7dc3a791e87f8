import { Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import type { NetworkNics } from '../networks/nic-attachments.port.js';
import { StoreOf } from '../store.port.js';
import { devicesOn } from '../networks/network-devices.js';
import { reservation } from './nic-reservations.js';

/** Which interfaces of which instances are on a network. */
@Injectable()
export class InstanceNetworkNics implements NetworkNics {
  constructor(@StoreOf private readonly store: Store) {}

  on(project: string, network: string): ReturnType<NetworkNics['on']> {
    const nics = this.store
      .readNow((view) => devicesOn(view, [{ project, name: network }]))
      .map(({ instance, device, nic }) => ({
        ...reservation(instance, device, nic),
        instanceId: instance.id,
        hostname: instance.name,
        project: instance.project,
        location: instance.location,
      }));
    // One that has no address yet gets it before it is used: a whole network must not fail for it.
    return nics.filter(({ hwaddr }) => hwaddr !== '');
  }
}
