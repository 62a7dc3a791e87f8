/** The flows that bridge and mesh networks have in common. */
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import { familyOf, formatIp, nthAddress } from '../addresses/ip-address.js';
import { parsePorts } from '../addresses/port-ranges.js';
import { type BridgeSettings, type FamilySettings, gatewayText, isLinkLocal, usesDnsmasq } from '../config/bridge-settings.js';
import type { AddressForward } from '../driver.js';
import { type Flow, onePort, tunnelFlows } from './flow.js';

const DHCP = {
  4: { server: 67, client: 68, source: '0.0.0.0', destination: '255.255.255.255' },
  6: { server: 547, client: 546, source: 'fe80::2', destination: 'ff02::1:2' },
} as const;

export function bridgeFlows(bridge: string, settings: BridgeSettings, forwards: readonly AddressForward[] = []): Flow[] {
  const families = [settings.ipv4, settings.ipv6].filter((family) => family !== undefined);
  const onBridge = [
    ...families.flatMap((family) => [...(usesDnsmasq(settings) ? serviceFlows(bridge, family) : []), ...outgoingFlows(bridge, family)]),
    ...(settings.isOpenVSwitch ? [] : bridgedFlows(bridge, families)),
    ...forwards.flatMap((forward) => forwardFlows(bridge, forward)),
  ];
  const ofTunnels = settings.tunnels.flatMap(({ arrival: { source, destination, port } }) => {
    const family = familyOf(destination);
    const carrier = port === undefined ? ({ protocol: 'gre' } as const) : ({ protocol: 'udp', ports: onePort(port) } as const);
    return tunnelFlows({ family, state: 'new', source, destination, ...carrier });
  });
  return [...onBridge.map((flow) => ({ ...flow, isManaged: true })), ...ofTunnels];
}

const guestOf = ({ subnet }: FamilySettings): string => formatIp(nthAddress(subnet, -2));

function serviceFlows(bridge: string, settings: FamilySettings): Flow[] {
  if (isLinkLocal(settings)) return [];
  const { family } = settings.subnet.address;
  const { server, client, ...broadcast } = DHCP[family];
  const dhcp = { purpose: 'dhcp', family, state: 'new', protocol: 'udp' } as const;
  const dns = { purpose: 'dns', family, state: 'new', hook: 'input', iif: bridge, ports: onePort(53) } as const;
  const example = { source: guestOf(settings), destination: gatewayText(settings) };
  const ofDhcp: Flow[] = [
    { ...dhcp, hook: 'input', iif: bridge, ports: onePort(server), example: { ...broadcast, sourcePort: client } },
    // The answer to a broadcast belongs to no connection.
    { ...dhcp, hook: 'output', oif: bridge, ports: onePort(client), example: { sourcePort: server } },
  ];
  return [...(settings.dhcp ? ofDhcp : []), { ...dns, protocol: 'udp', example }, { ...dns, protocol: 'tcp', example }];
}

function outgoingFlows(bridge: string, settings: FamilySettings): Flow[] {
  if (!settings.routing) return [];
  const outgoing = { purpose: 'outgoing', family: settings.subnet.address.family, hook: 'forward' } as const;
  return [
    { ...outgoing, state: 'new', iif: bridge, example: { source: guestOf(settings) } },
    { ...outgoing, state: 'established', oif: bridge, example: { destination: guestOf(settings) } },
  ];
}

/** Between the ports of a bridge. @param subnets Without any, its guests may use both families. */
export function bridgedFlows(bridge: string, subnets: readonly FamilySettings[] = []): Flow[] {
  const flow = { purpose: 'bridged', hook: 'forward', state: 'new', iif: bridge, oif: bridge } as const;
  if (subnets.length === 0) return ([4, 6] as const).map((family) => ({ ...flow, family }));
  return subnets.map((one) => ({
    ...flow,
    family: one.subnet.address.family,
    example: { source: guestOf(one), destination: guestOf(one) },
  }));
}

function forwardFlows(bridge: string, { listenAddress, config, ports }: AddressForward): Flow[] {
  const target = config['target_address'];
  return [
    ...(target ? [dnatFlow(bridge, listenAddress, target)] : []),
    ...ports.flatMap((port) => forwardedPortFlows(bridge, listenAddress, port)),
  ];
}

const dnatFlow = (bridge: string, listenAddress: string, target: string): Flow => ({
  purpose: 'forward',
  family: familyOf(listenAddress),
  hook: 'forward',
  state: 'dnat',
  oif: bridge,
  isManaged: true,
  example: { destination: target },
  label: listenAddress,
});

/** For one entry of a forward or a load balancer. */
export function forwardedPortFlows(
  bridge: string,
  listenAddress: string,
  port: Pick<NetworkForwardPort, 'protocol' | 'listen_port' | 'target_port' | 'target_address'>,
): Flow[] {
  const ranges = parsePorts(port.target_port || port.listen_port);
  const flow = { ...dnatFlow(bridge, listenAddress, port.target_address), protocol: port.protocol === 'udp' ? 'udp' : 'tcp' } as const;
  return typeof ranges === 'string' ? [] : ranges.map((ports) => ({ ...flow, ports }));
}
