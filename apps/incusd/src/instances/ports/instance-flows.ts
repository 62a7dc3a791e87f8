/** What an instance needs of the host's other firewalls, beyond what its managed networks need. */
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { parseProxySide } from '@incus/api/devices/proxy-device.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, isTrueOrEmpty, listItems } from '@incus/api/values/go-text.js';
import { portRangeText } from '@incus/api/values/port-range.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { formatIp, type IpFamily, parseIp, parseSubnet } from '@incus/drivers/network/addresses/ip-address.js';
import { hostNameOf } from '@incus/drivers/network/links/host-names.js';
import { type Flow, onePort } from '@incus/drivers/network/other-firewalls/flow.js';
import { bridgedFlows } from '@incus/drivers/network/other-firewalls/network-flows.js';
import { isPlainLinkName } from '@incus/drivers/network/other-firewalls/rule-texts.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { GATEWAY_PORTS } from '@incus/drivers/network/config/egress-spec.js';
import { objectName } from '../../core/access/object-name.js';
import type { Need } from '../../networks/watches/blocked-traffic.js';
import { devicesOfType } from '../core/device-selectors.js';
import { isWildcard } from '../devices/proxy/listen-addresses.js';
import { isFromOutside, type PublishedPorts, publishedPorts } from '../devices/proxy/published-ports.js';

type Instance = Pick<InstanceRecord, 'id' | 'project' | 'name' | 'expandedConfig' | 'expandedDevices'>;

/** See `networkFinder`. */
export type NetworkOf = (project: string, nic: Readonly<ConfigMap>) => NetworkRecord | undefined;

export interface Nic {
  readonly device: string;
  readonly options: Readonly<ConfigMap>;
  readonly network: NetworkRecord | undefined;
}

export const nicsOf = ({ project, expandedDevices }: Instance, networkOf: NetworkOf): Nic[] =>
  devicesOfType(expandedDevices, 'nic')
    .filter(([, options]) => isTrueOrEmpty(options['attached']))
    .map(([device, options]) => ({ device, options, network: networkOf(project, options) }));

/** Adds the addresses that mesh networks have chosen. NAT sends clients there, so a rule of the operator may name them. */
export function withMeshAddresses(view: View, { id }: Instance, nics: readonly Nic[]): Nic[] {
  const ports = listPortsOfInstance(view, id);
  return nics.map((nic) => {
    const address = ports.find(({ device }) => device === nic.device)?.ipv4;
    return address ? { ...nic, options: { ...nic.options, 'ipv4.address': address } } : nic;
  });
}

/** A NIC with the interface of the host through which its packets pass the firewall. */
type LinkedNic = Nic & { readonly link: string; readonly isManaged: boolean };

/**
 * @param relays Where its relays listen now. A rule for any other port could expose a program of the host. Default: as configured.
 */
export function instanceNeed(instance: Instance, nics: readonly Nic[], relays?: readonly string[]): Need {
  const linked = nics.map((nic) => withLink(instance, nic)).filter(({ link }) => isPlainLinkName(link));
  const ports = publishedPorts(instance.expandedDevices).filter(isFromOutside);
  const bound = relays?.flatMap((listen) => publishedPorts({ relay: { type: 'proxy', listen } })).filter(isFromOutside);
  const flows = [
    ...linked.filter(({ isManaged }) => !isManaged).flatMap(nicFlows),
    ...(bound ?? ports.filter(({ options }) => !isTrue(options['nat']))).flatMap(relayFlows),
    ...ports.flatMap((one) => natFlows(one, linked)),
  ];
  return { owner: objectName('instance', instance), entity: { type: 'instance', id: instance.id }, flows };
}

/** From the NICs of an instance with an allow list to the egress gateway. */
export function egressFlows(nics: readonly Nic[]): Flow[] {
  const { dns, http, tcp } = GATEWAY_PORTS;
  return nics.flatMap(({ network }): Flow[] => {
    if (network === undefined) return [];
    const subnet = network.config['ipv4.address'] ?? '';
    const example = { source: subnet, destination: withoutPrefix(subnet) };
    const flow = { family: 4, hook: 'input', state: 'new', iif: hostNameOf(network), isManaged: true, example } as const;
    return [
      { ...flow, purpose: 'dns', protocol: 'udp', ports: onePort(dns) },
      { ...flow, purpose: 'outgoing', protocol: 'tcp', ports: { first: http, last: tcp } },
    ];
  });
}

/** The link is empty for NICs that bypass the host, such as those of macvlan and OVN. */
function withLink({ expandedConfig }: Instance, nic: Nic): LinkedNic {
  const { device, options, network } = nic;
  const on = (link = '', isManaged = false): LinkedNic => ({ ...nic, link, isManaged });
  // A random name changes with each start, and a rule must last.
  const generated = (expandedConfig[`volatile.${device}.host_name`] ?? 'veth').replace(/^veth.*/, 'veth*');
  if (options['nictype'] === 'routed') return on(options['host_name'] || generated);
  if (network !== undefined && capabilitiesOf(network).routedBy === 'host') return on(hostNameOf(network), true);
  if (options['nictype'] === 'bridged' || options['nictype'] === 'physical') return on(options['parent']);
  // The parent of a physical NIC or network may be a bridge.
  return on(network !== undefined && capabilitiesOf(network).exclusiveParent ? network.config['parent'] : '');
}

const addressesOf = ({ options }: Nic, family: IpFamily, key = 'address'): string[] =>
  listItems(options[`ipv${family}.${key}`])
    .map((text) => (key === 'address' ? withoutPrefix(text) : text))
    .filter((text) => parseSubnet(text)?.address.family === family);

function nicFlows(nic: LinkedNic): Flow[] {
  if (nic.options['nictype'] !== 'routed') return bridgedFlows(nic.link);
  return ([4, 6] as const).flatMap((family) =>
    [...addressesOf(nic, family), ...addressesOf(nic, family, 'routes')].flatMap((address): Flow[] => [
      { purpose: 'outgoing', family, hook: 'forward', state: 'new', iif: nic.link, source: address },
      { purpose: 'outgoing', family, hook: 'forward', state: 'established', oif: nic.link, destination: address },
    ]),
  );
}

const labelOf = (ports: PublishedPorts): string => `${portRangeText(ports)}/${ports.protocol}`;

/** A relay on a wildcard listens in both families. */
function relayFlows(published: PublishedPorts): Flow[] {
  const { protocol, address, first, last } = published;
  const flow = { purpose: 'port', hook: 'input', state: 'new', protocol, ports: { first, last }, label: labelOf(published) } as const;
  if (isWildcard(address)) return ([4, 6] as const).map((family) => ({ ...flow, family }));
  const own = parseIp(address);
  return own === undefined ? [] : [{ ...flow, family: own.family, destination: formatIp(own) }];
}

function natFlows(published: PublishedPorts, nics: readonly LinkedNic[]): Flow[] {
  const { options, protocol, address } = published;
  const connect = parseProxySide(options['connect'] ?? '');
  const isNat = isTrue(options['nat']);
  const family = isNat || !isWildcard(address) ? parseIp(address)?.family : 4;
  if (typeof connect === 'string' || family === undefined || !(isNat || (options['connect.source'] && family === 4))) return [];
  const targets = isNat
    ? nics.filter((nic) => addressesOf(nic, family).some((own) => isWildcard(connect.host) || own === connect.host)).slice(0, 1)
    : nics.filter(({ network, isManaged }) => isManaged && isTrueOrEmpty(network?.config['ipv4.routing']));
  const flow = { purpose: 'port', family, hook: 'forward', state: 'dnat', protocol, label: labelOf(published) } as const;
  return targets.flatMap((nic) => {
    const example = { destination: addressesOf(nic, family)[0] ?? nic.network?.config[`ipv${family}.address`] };
    return connect.ports.map((ports) => ({ ...flow, ports, oif: nic.link, isManaged: nic.isManaged, example }));
  });
}
