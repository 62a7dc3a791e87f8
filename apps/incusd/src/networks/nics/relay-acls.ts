import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { hostSideOf, parseProxySide } from '@incus/api/devices/proxy-device.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, isTrueOrEmpty } from '@incus/api/values/go-text.js';
import { expandPorts } from '@incus/api/values/port-range.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { ReservedAddresses } from '@incus/drivers/network/driver.js';
import { aclPolicy } from '@incus/drivers/network/firewall/acl-rules.js';
import type { NicRules } from '@incus/drivers/network/firewall/nic-filter.js';
import { relayAclRules, type RelayedPorts } from '@incus/drivers/network/firewall/relay-acls.js';
import { inlinedAcls } from '../rules/named-acls.js';

export const isRelay = (device: ConfigMap): boolean => hostSideOf(device) !== undefined && !isTrue(device['nat']);

/** A relay belongs to the NIC whose static address it connects to. Any other belongs to the first NIC. */
export function relaysOf(devices: DevicesMap, nic: string): RelayedPorts[] {
  const nics = Object.keys(devices)
    .filter((name) => devices[name]?.['type'] === 'nic' && isTrueOrEmpty(devices[name]['attached']))
    .sort();
  const has = (name: string, address: string): boolean =>
    ['ipv4.address', 'ipv6.address'].some((key) => address !== '' && withoutPrefix(devices[name]?.[key] ?? '') === address);
  return Object.values(devices).flatMap((device) => {
    const [listen, connect] = [hostSideOf(device), parseProxySide(device['connect'] ?? '')];
    if (listen === undefined || !isRelay(device) || typeof connect === 'string') return [];
    if ((nics.find((name) => has(name, connect.host)) ?? nics[0]) !== nic) return [];
    const ports = { listenPorts: expandPorts(listen.ports), targetPorts: expandPorts(connect.ports) };
    return [{ protocol: listen.protocol, listenAddress: listen.host, ...ports }];
  });
}

export interface RelayedNic {
  readonly project: string;
  readonly options: ConfigMap;
  readonly network: NetworkRecord | undefined;
  readonly addresses: ReservedAddresses;
}

/** @throws Fault `invalid` for an ACL that does not exist */
export function relayAcls(view: View, relays: readonly RelayedPorts[], nic: RelayedNic): NonNullable<NicRules['relays']> {
  const { project, options, network, addresses } = nic;
  const places = (['ipv4', 'ipv6'] as const).flatMap((family) => addresses[family] ?? network?.config[`${family}.address`] ?? []);
  const rulesOf = (owner: string, config: ConfigMap): string[] => {
    const names = config['security.acls'];
    return names ? relayAclRules(relays, aclPolicy('relay', inlinedAcls(view, owner, names, 'ingress'), config), places) : [];
  };
  return {
    network: network === undefined ? [] : rulesOf(network.project, network.config),
    nic: rulesOf(effectiveProject(view, project, 'networks'), options),
  };
}
