import { isTrue } from '@incus/api/go-text.js';
import { joinHostPort } from '@incus/base/host-port.js';
import type { NetworkLoadBalancerState } from '@incus/api/network-load-balancer.js';
import { ovsdbMap, type OvsdbRow, setStrings } from '../../ovsdb/ovsdb-values.js';
import { planForward } from '../forward-rules.js';
import { formatIp, parseIp } from '../ip-address.js';
import type { OvnNames } from './ovn-names.js';
import type { AddressedPort, OvnLoadBalancer, OvnNetwork } from './ovn-network.js';
import { probeAddress, subnetsOf } from './ovn-addresses.js';
import { type RowName, rowName, wantedRow, type WantedRow } from './northbound-rows.js';
import { parsePorts } from '../port-ranges.js';

/** Addresses that the router hands to instances: forwards to one, load balancers to several. */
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
    for (const map of ports.filter((one) => one.protocol === protocol))
      map.listen.forEach((port, index) => {
        const [only] = map.targetPorts;
        const to = map.targetPorts.length === 1 ? only : map.targetPorts[index];
        targets[joinHostPort(address, port)] = joinHostPort(formatIp(map.target), to ?? port);
      });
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
  return PROTOCOLS.flatMap((protocol) => {
    const targets = balancerTargets(balancer, protocol);
    if (Object.keys(targets).length === 0) return [];
    const checks = !isTrue(config['healthcheck'])
      ? []
      : Object.keys(targets).map((vip) =>
          wantedRow('Load_Balancer_Health_Check', names.row('check', protocol, vip), { vip, options: ovsdbMap(checkOptions(config)) }),
        );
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

/** By listening address and port, the places that share its connections. */
export function balancerTargets({ listenAddress, backends, ports }: OvnLoadBalancer, protocol: string): Record<string, string> {
  const targets: Record<string, string> = {};
  for (const port of ports.filter((one) => one.protocol === protocol)) {
    const listen = numbers(port.listen_port);
    listen.forEach((number, index) => {
      const places = port.target_backend.flatMap((name) => {
        const backend = backends.find((one) => one.name === name);
        return backend === undefined ? [] : [placeOf(backend, number, index)];
      });
      if (places.length > 0) targets[joinHostPort(listenAddress, number)] = places.join(',');
    });
  }
  return targets;
}

/** @param monitors Rows of the southbound database, one for each place that is checked. */
export function healthOf(balancer: OvnLoadBalancer, monitors: readonly OvsdbRow[]): NetworkLoadBalancerState['backend_health'] {
  const statusOf = (protocol: string, place: string): string => {
    const found = monitors.find((row) => row['protocol'] === protocol && joinHostPort(String(row['ip']), String(row['port'])) === place);
    return setStrings(found?.['status'])[0] ?? 'unknown';
  };
  return Object.fromEntries(
    balancer.backends.map((backend) => {
      const ports = balancer.ports.filter((port) => port.target_backend.includes(backend.name));
      const states = ports.flatMap(({ protocol, listen_port: list }) => {
        const listen = numbers(list);
        return listen.map((port, index) => ({ protocol, port, status: statusOf(protocol, placeOf(backend, port, index)) }));
      });
      return [backend.name, { address: backend.target_address, ports: states }];
    }),
  );
}

function placeOf(backend: OvnLoadBalancer['backends'][number], listenPort: number, index: number): string {
  const own = numbers(backend.target_port);
  return joinHostPort(backend.target_address, (own.length === 1 ? own[0] : own[index]) ?? listenPort);
}

function numbers(list: string): readonly number[] {
  const ports = parsePorts(list);
  return typeof ports === 'string' ? [] : ports;
}

const checkOptions = (config: OvnLoadBalancer['config']): Record<string, string> => ({
  interval: config['healthcheck.interval'] || '10',
  timeout: config['healthcheck.timeout'] || '30',
  failure_count: config['healthcheck.failure_count'] || '3',
  success_count: config['healthcheck.success_count'] || '3',
});

/** Lets health checks find their backends after a port has changed. @param ports All of the network. */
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

/** Which port each address is checked through, and from where. */
function probed(
  network: Pick<OvnNetwork, 'config'> & { readonly ports: readonly AddressedPort[] },
  backends: OvnLoadBalancer['backends'],
): Record<string, string> {
  const mappings: Record<string, string> = {};
  for (const { target_address: target } of backends) {
    const family = parseIp(target)?.family;
    const subnet = subnetsOf(network.config).find((one) => one.family === family);
    const port = network.ports.find(({ ipv4, ipv6 }) => ipv4 === target || ipv6 === target);
    if (subnet === undefined || port === undefined) continue;
    const from = formatIp(probeAddress(subnet));
    mappings[family === 6 ? `[${target}]` : target] = `${port.name}:${family === 6 ? `[${from}]` : from}`;
  }
  return mappings;
}
