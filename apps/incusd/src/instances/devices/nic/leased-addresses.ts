import type { InstanceState } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { reservationOf } from '../../../networks/core/network-nics.js';
import type { NicAttachments } from '../../../networks/nics/nic-attachments.service.js';
import { devicesOfType } from '../../core/device-selectors.js';

type Interfaces = NonNullable<InstanceState['network']>;

/** Gives each interface the addresses that the DHCP server of its network has leased to it. */
export async function withLeasedAddresses(networks: NicAttachments, instance: InstanceRecord, interfaces: Interfaces): Promise<Interfaces> {
  const nics = devicesOfType(instance.expandedDevices, 'nic');
  const complete = Object.entries(interfaces).map(async ([name, seen]) => {
    const nic = nics.find(([device]) => macOf(instance, device) === seen.hwaddr);
    const addresses =
      nic === undefined ? [] : await networks.leased(instance.project, nic[1], { ...reservationOf(instance, ...nic), hwaddr: seen.hwaddr });
    return [name, { ...seen, addresses }] as const;
  });
  return Object.fromEntries(await Promise.all(complete));
}

const macOf = ({ expandedConfig, expandedDevices }: InstanceRecord, device: string): string | undefined =>
  expandedDevices[device]?.['hwaddr'] ?? expandedConfig[`volatile.${device}.hwaddr`];
