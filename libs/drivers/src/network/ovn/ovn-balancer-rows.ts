import { isTrue } from '@incus/api/values/go-text.js';
import { joinHostPort } from '@incus/base/host-port.js';
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import { expandPorts, type PortRange } from '@incus/api/values/port-range.js';
import { ovsdbMap, type OvsdbRow, setStrings } from '../../ovsdb/ovsdb-values.js';
import { planForward } from '../firewall/forward-rules.js';
import { formatIp, parseIp } from '../addresses/ip-address.js';
import type { OvnNames } from './ovn-names.js';
import type { AddressedPort, OvnLoadBalancer, OvnNetwork } from './ovn-network.js';
import { probeAddress, subnetsOf } from './ovn-addresses.js';
import { type RowName, rowName, wantedRow, type WantedRow } from './northbound-rows.js';
import { parsePorts } from '../addresses/port-ranges.js';
import { canonicalConfig, canonicalValue } from '../addresses/canonical-values.js';

/** The OVN load balancers that implement a network's forwards and load balancers. */
export const balancerRows = (network: OvnNetwork, names: OvnNames): WantedRow[] => [
  ...network.forwards.flatMap((forward) => forwardRows(network, names, forward)),
  ...network.loadBalancers.flatMap((balancer) => loadBalancerRows(network, names, balancer)),
];

const PROTOCOLS = ['tcp', 'udp'] as const;

const INSIDE = 'inside';

/**
 * A whole address is translated by NAT on the router, and by a balancer only on the switch, for callers inside. On the router that
 * balancer would catch the answers to instances that send from the address.
 */
export const isForRouter = ({ key }: RowName): boolean => !key.endsWith(`-${INSIDE}`);

function forwardRows({ config }: OvnNetwork, names: OvnNames, forward: OvnNetwork['forwards'][number]): WantedRow[] {
  const { listen, target, ports } = planForward(config, forward);
  const address = formatIp(listen);
  const byPort = PROTOCOLS.flatMap((protocol) => {
    const targets: Record<string, string> = {};
    for (const map of ports.filter((one) => one.protocol === protocol)) {
      const place = placesAt(formatIp(map.target), map.targetPorts);
      for (const [index, port] of expandPorts(map.listen).entries()) targets[joinHostPort(address, port)] = place(port, index);
    }
    if (Object.keys(targets).length === 0) return [];
    return [wantedRow('Load_Balancer', names.loadBalancer(address, protocol), { protocol, vips: ovsdbMap(targets) })];
  });
  if (target === undefined) return byPort;
  return [
    ...byPort,
    wantedRow('NAT', names.row('forward', address), { type: 'dnat', external_ip: address, logical_ip: formatIp(target) }),
    wantedRow('Load_Balancer', names.loadBalancer(address, INSIDE), { vips: ovsdbMap({ [address]: formatIp(target) }) }),
  ];
}

function loadBalancerRows(network: OvnNetwork, names: OvnNames, balancer: OvnLoadBalancer): WantedRow[] {
  const { listenAddress: address, config, backends } = balancer;
  const options = ovsdbMap(checkOptions(canonicalConfig(config)));
  return PROTOCOLS.flatMap((protocol) => {
    const targets = balancerTargets(balancer, protocol);
    if (Object.keys(targets).length === 0) return [];
    const checks = !isTrue(config['healthcheck'])
      ? []
      : Object.keys(targets).map((vip) => wantedRow('Load_Balancer_Health_Check', names.row('check', protocol, vip), { vip, options }));
    return [
      ...checks,
      wantedRow(
        'Load_Balancer',
        names.loadBalancer(address, protocol),
        { protocol, vips: ovsdbMap(targets), ip_port_mappings: ovsdbMap(checks.length === 0 ? {} : probed(network, backends)) },
        { health_check: checks.map(({ key }) => rowName('Load_Balancer_Health_Check', key)) },
      ),
    ];
  });
}

/** The backends of each listen address and port. */
export function balancerTargets({ listenAddress, backends, ports }: OvnLoadBalancer, protocol: string): Record<string, string> {
  const targets: Record<string, string> = {};
  const byName = new Map(backends.map((backend) => [backend.name, backendPlaces(backend)]));
  for (const port of ports.filter((one) => one.protocol === protocol)) {
    const places = port.target_backend.flatMap((name) => byName.get(name) ?? []);
    if (places.length === 0) continue;
    for (const [index, number] of expandPorts(rangesOf(port.listen_port)).entries())
      targets[joinHostPort(listenAddress, number)] = places.map((place) => place(number, index)).join(',');
  }
  return targets;
}

/** @param monitors Rows of the southbound database, one for each checked backend port. */
export function healthOf(balancer: OvnLoadBalancer, monitors: readonly OvsdbRow[]): NetworkLoadBalancerState['backend_health'] {
  const keyOf = (row: OvsdbRow): string =>
    `${String(row['protocol'])} ${joinHostPort(canonicalValue(String(row['ip'])), String(row['port']))}`;
  const statuses = new Map(monitors.map((row) => [keyOf(row), setStrings(row['status'])[0]]));
  const portsOf = new Map(balancer.backends.map(({ name }) => [name, new Set<OvnLoadBalancer['ports'][number]>()]));
  for (const port of balancer.ports) for (const name of port.target_backend) portsOf.get(name)?.add(port);
  return Object.fromEntries(
    balancer.backends.map((backend) => {
      const place = backendPlaces(backend);
      const states = [...(portsOf.get(backend.name) ?? [])].flatMap(({ protocol, listen_port: list }) =>
        expandPorts(rangesOf(list)).map((port, index) => ({
          ...{ protocol, port },
          status: statuses.get(`${protocol} ${place(port, index)}`) ?? 'unknown',
        })),
      );
      return [backend.name, { address: backend.target_address, ports: states }];
    }),
  );
}

/** The target address and port for a listen port. @param index The position of the listen port in its list. */
type Places = (listenPort: number, index: number) => string;

/** @param ranges The target ports; empty means the listen ports. They are expanded on first use, because a backend may be unused. */
function placesAt(address: string, ranges: readonly PortRange[]): Places {
  let own: readonly number[] | undefined;
  return (listenPort, index) => {
    own ??= expandPorts(ranges);
    return joinHostPort(address, (own.length === 1 ? own[0] : own[index]) ?? listenPort);
  };
}

const backendPlaces = (backend: OvnLoadBalancer['backends'][number]): Places =>
  placesAt(canonicalValue(backend.target_address), rangesOf(backend.target_port));

function rangesOf(list: string): readonly PortRange[] {
  const ports = parsePorts(list);
  return typeof ports === 'string' ? [] : ports;
}

const checkOptions = (config: OvnLoadBalancer['config']): Record<string, string> => ({
  interval: config['healthcheck.interval'] || '10',
  timeout: config['healthcheck.timeout'] || '30',
  failure_count: config['healthcheck.failure_count'] || '3',
  success_count: config['healthcheck.success_count'] || '3',
});

/** Lets health checks find their backends after a port has changed. @param ports All ports of the network. */
export const probeRows = (network: OvnNetwork, names: OvnNames, ports: readonly AddressedPort[]): WantedRow[] =>
  network.loadBalancers
    .filter(({ config }) => isTrue(config['healthcheck']))
    .flatMap(({ listenAddress, backends }) => {
      const columns = { ip_port_mappings: ovsdbMap(probed({ config: network.config, ports }, backends)) };
      return PROTOCOLS.map((protocol) => ({
        table: 'Load_Balancer',
        key: names.loadBalancer(listenAddress, protocol),
        columns,
        isPart: true,
      }));
    });

/** The logical port and the source address for the health check of each backend. */
function probed(
  network: Pick<OvnNetwork, 'config'> & { readonly ports: readonly AddressedPort[] },
  backends: OvnLoadBalancer['backends'],
): Record<string, string> {
  const mappings: Record<string, string> = {};
  const subnets = subnetsOf(network.config);
  const ports = new Map(network.ports.toReversed().flatMap((port) => [port.ipv4, port.ipv6].map((address) => [address, port] as const)));
  for (const target of backends.map((backend) => canonicalValue(backend.target_address))) {
    const family = parseIp(target)?.family;
    const subnet = subnets.find((one) => one.family === family);
    const port = ports.get(target);
    if (subnet === undefined || port === undefined) continue;
    const from = formatIp(probeAddress(subnet));
    mappings[family === 6 ? `[${target}]` : target] = `${port.name}:${family === 6 ? `[${from}]` : from}`;
  }
  return mappings;
}
