import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse } from '@incus/api/values/go-text.js';
import type { DeviceEntry } from '../../core/device-selectors.js';

/** Ethernet and InfiniBand NICs. An InfiniBand NIC behaves like one of nictype `physical` or `sriov`. */
export const isNic = ({ type }: Readonly<ConfigMap>): boolean => type === 'nic' || type === 'infiniband';

export const allNics = (devices: DevicesMap): DeviceEntry[] => Object.entries(devices).filter(([, device]) => isNic(device));

/** The NICs that the host creates for the instance. A nested NIC is a VLAN that the guest creates: only OVN has a port for it. */
export const attachedNics = (devices: DevicesMap): DeviceEntry[] =>
  allNics(devices).filter(([, nic]) => !nic['nested'] && !isFalse(nic['attached']));

/** Interface names inside the instance, by device: the configured name, else the stored one, else the first free ethN or ibN. */
export function nicNames(devices: DevicesMap, config: Readonly<Record<string, string>>): Map<string, string> {
  const nics = allNics(devices);
  const names = new Map<string, string>();
  for (const [device, nic] of nics) {
    const name = nic['name'] ?? config[`volatile.${device}.name`] ?? '';
    if (name !== '') names.set(device, name);
  }
  const taken = new Set(names.values());
  for (const [device, { type }] of nics) {
    if (names.has(device)) continue;
    const kind = type === 'infiniband' ? 'ib' : 'eth';
    let index = 0;
    while (taken.has(`${kind}${index}`)) index++;
    names.set(device, `${kind}${index}`);
    taken.add(`${kind}${index}`);
  }
  return names;
}
