import { randomBytes } from 'node:crypto';
import { selectsCard } from '@incus/api/devices/card-selectors.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { nicAddressesKey } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { allNics, attachedNics, isNic, nicNames } from './nic-selectors.js';

/** A MAC address and an interface name for each NIC that has none, neither configured nor stored. */
export function missingNicKeys(devices: DevicesMap, config: ConfigMap, randomMac: () => string): ConfigMap {
  const missing: Record<string, string> = {};
  for (const [name, device] of allNics(devices)) {
    const keepsAddress = device['type'] === 'infiniband' || device['nictype'] === 'physical' || device['nictype'] === 'ipvlan';
    if (!keepsAddress && (device['hwaddr'] ?? '') === '' && config[`volatile.${name}.hwaddr`] === undefined)
      missing[`volatile.${name}.hwaddr`] = randomMac();
    if ((device['name'] ?? '') === '' && config[`volatile.${name}.name`] === undefined) {
      const chosen = nicNames(devices, config).get(name);
      if (chosen !== undefined) missing[`volatile.${name}.name`] = chosen;
    }
  }
  return missing;
}

/** The keys of a NIC are removed with it. A detached NIC loses its host name, which frees its virtual function for others. */
export function isStaleNicKey(field: string, device: ConfigMap | undefined): boolean {
  if (!['hwaddr', 'host_name', 'name'].includes(field)) return false;
  return device === undefined || !isNic(device) || (field === 'host_name' && isFalse(device['attached']));
}

/**
 * Names the host side of each NIC as `instances.nic.host_name` says. The names change with every start.
 * @param known The name that a device has already, or must get.
 */
export function hostNameKeys(
  view: View,
  instance: InstanceRecord,
  known: (device: string) => string | undefined = () => undefined,
): ConfigMap {
  const isByMac = new ServerConfigValues(readServerConfig(view)).text('instances.nic.host_name') === 'mac';
  const chosen = (device: string, nic: ConfigMap): string => {
    const hwaddr = nic['hwaddr'] || instance.expandedConfig[`volatile.${device}.hwaddr`] || '';
    return isByMac && hwaddr !== '' ? `inc${hwaddr.replaceAll(':', '')}` : `veth${randomBytes(4).toString('hex')}`;
  };
  return Object.fromEntries(
    attachedNics(instance.expandedDevices)
      .filter(([, nic]) => (nic['host_name'] ?? '') === '')
      .map(([device, nic]) => [`volatile.${device}.host_name`, known(device) ?? chosen(device, nic)] as const),
  );
}

/** Names the card that an SR-IOV NIC has selected. The host cannot look that up while the instance has the virtual function. */
export const cardKey = (device: string): string => `volatile.${device}.last_state.vf.parent`;

/** The key {@link cardKey} for each NIC that selects its card. */
export const cardKeys = (devices: DevicesMap, cardOf: (device: string) => string | undefined): ConfigMap =>
  Object.fromEntries(
    allNics(devices)
      .filter(([, nic]) => selectsCard(nic))
      .map(([device]) => [cardKey(device), cardOf(device) ?? '']),
  );

/** A stopped instance has no interfaces on the host. */
export const clearedHostNames = (devices: DevicesMap): ConfigMap => ({
  ...Object.fromEntries(allNics(devices).map(([device]) => [`volatile.${device}.host_name`, ''])),
  ...cardKeys(devices, () => ''),
});

/** Whether the key holds the addresses of a NIC on an OVN network. Any member may write it, also during a change of the instance. */
export const isNicAddressesKey = (devices: DevicesMap, key: string): boolean =>
  Object.keys(devices).some((device) => key === nicAddressesKey(device));
