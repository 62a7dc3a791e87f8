import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { ovsdbMap, ovsdbSet } from '../../ovsdb/ovsdb-values.js';
import { formatCidr, formatIp, parseCidr, type IpFamily, type IpInterface } from '../addresses/ip-address.js';
import { type OvnSubnet, hasDhcp, nameServers, outsideAddress, searchDomains, subnetsOf, uplinkGateway } from './ovn-addresses.js';
import { groupRows, serviceRows } from './ovn-acl-rows.js';
import { balancerRows, isForRouter } from './ovn-balancer-rows.js';
import { dhcpRows } from './ovn-dhcp-rows.js';
import { ovnNames, type OvnNames } from './ovn-names.js';
import type { OvnNetwork } from './ovn-network.js';
import { peerRows, policy } from './ovn-peer-rows.js';
import { portPart, portRows } from './ovn-port-rows.js';
import { transitRows } from './ovn-transit-rows.js';
import { macBinding, rowName, type RowName, wantedRow, type WantedRow } from './northbound-rows.js';

/** Which of several rows a column refers to. */
export const namesIn = (rows: readonly WantedRow[], table: string): RowName[] =>
  rows.filter((row) => row.table === table && row.isPart !== true).map(({ key }) => rowName(table, key));

/** All rows of a network in the northbound database. */
export function networkRows(network: OvnNetwork): WantedRow[] {
  const names = ovnNames(network.id);
  const subnets = subnetsOf(network.config);
  const projects = new Set([undefined, ...network.ports.map(({ project }) => project)]);
  const parts = [
    ...[...projects].flatMap((project) => dhcpRows(network, project)),
    ...peerRows(network, names),
    ...balancerRows(network, names),
  ];
  const ports = network.ports.flatMap((port) => portRows(network, port));
  const services = serviceRows(network, names, subnets);
  const hasRouter = subnets.length > 0;
  const inside = wantedRow(
    'Logical_Switch_Port',
    names.insideRouterPort,
    {
      type: 'router',
      addresses: 'router',
      options: ovsdbMap({ 'router-port': names.routerInsidePort, 'nat-addresses': 'router' }),
    },
    {},
  );
  const external = network.externalPorts.map((port) => wantedRow('Logical_Switch_Port', port, { addresses: 'unknown' }));
  const all = [...parts, ...ports, ...external, ...services, ...groupRows(network, names), ...(hasRouter ? [inside] : [])];
  const outside = hasRouter ? [...outsideRows(network, names), ...transitRows(network, names)] : [];
  const routes = network.ports.flatMap((port) => portPart(network, port).routes);
  const addressSets = ([4, 6] as const).map((family) =>
    wantedRow('Address_Set', names.addresses(family), {
      addresses: ovsdbSet([
        ...new Set([
          ...subnets.filter((subnet) => subnet.family === family).map(({ subnet }) => subnet),
          ...routes.filter((route) => parseCidr(route)?.address.family === family),
        ]),
      ]),
    }),
  );
  const insideSwitch = wantedRow(
    'Logical_Switch',
    names.insideSwitch,
    { other_config: ovsdbMap(isTrue(network.config['bridge.multicast_snooping']) ? { mcast_snoop: 'true' } : {}) },
    {
      ports: namesIn(all, 'Logical_Switch_Port'),
      acls: namesIn(services, 'ACL'),
      dns_records: namesIn(all, 'DNS'),
      qos_rules: namesIn(all, 'QoS'),
      load_balancer: namesIn(all, 'Load_Balancer'),
    },
  );
  return [
    ...all,
    ...outside,
    ...addressSets,
    insideSwitch,
    ...(hasRouter ? routerRows(network, names, subnets, [...all, ...outside]) : []),
  ];
}

/** The router with its ports, routes, policies and NAT rules. */
function routerRows(network: OvnNetwork, names: OvnNames, subnets: readonly OvnSubnet[], others: readonly WantedRow[]): WantedRow[] {
  const { config, hwaddr } = network;
  const isL3Only = (family: IpFamily): boolean => isTrue(config[`ipv${family}.l3only`]);
  const mtu = config['bridge.mtu'] || '1500';
  const inside = wantedRow('Logical_Router_Port', names.routerInsidePort, {
    mac: hwaddr,
    networks: ovsdbSet(
      subnets.map(({ family, gateway, address }) => (isL3Only(family) ? `${address}/${family === 4 ? 32 : 128}` : formatCidr(gateway))),
    ),
    options: ovsdbMap({ gateway_mtu: mtu }),
    ipv6_ra_configs: ovsdbMap(advertisement(network, subnets)),
  });
  const policies = [
    ...subnets.map(({ family }) =>
      policy(
        names,
        `allow${family}`,
        600,
        'allow',
        `(inport == "${names.routerInsidePort}" && ip${family} && ip${family}.src == $${names.addresses(family)})`,
      ),
    ),
    // So the address set stands for all that can come from the network.
    policy(names, 'drop', 500, 'drop', `(inport == "${names.routerInsidePort}")`),
  ];
  const discards = subnets
    .filter(({ family }) => isL3Only(family))
    .map(({ family, subnet }) =>
      wantedRow('Logical_Router_Static_Route', names.row('discard', family), { ip_prefix: subnet, nexthop: 'discard' }),
    );
  const relay: Record<string, string> = isTrue(config['bridge.multicast_relay']) ? { mcast_relay: 'true' } : {};
  const own = [inside, ...policies, ...discards];
  const all = [...others, ...own];
  return [
    ...own,
    {
      ...wantedRow(
        'Logical_Router',
        names.router,
        { options: ovsdbMap({ always_learn_from_arp_request: 'false', dynamic_neigh_routers: 'true', ...relay }) },
        {
          ports: namesIn(all, 'Logical_Router_Port'),
          static_routes: namesIn(all, 'Logical_Router_Static_Route'),
          policies: namesIn(all, 'Logical_Router_Policy'),
          nat: namesIn(all, 'NAT'),
          load_balancer: namesIn(all, 'Load_Balancer').filter(isForRouter),
        },
      ),
      keepsLearned: network.transits.length > 0,
    },
  ];
}

/** The connection to the uplink: a switch with a localnet port, which is active on the gateway member. */
function outsideRows(network: OvnNetwork, names: OvnNames): WantedRow[] {
  const { uplink, config, hwaddr } = network;
  const addresses = ([4, 6] as const).flatMap((family) => outsideAddress(network, family) ?? []);
  if (uplink === undefined || addresses.length === 0) return [];
  const routerPort = wantedRow('Logical_Switch_Port', names.outsideRouterPort, {
    type: 'router',
    addresses: 'router',
    options: ovsdbMap({ 'router-port': names.routerOutsidePort, 'nat-addresses': 'router' }),
  });
  const provider = wantedRow('Logical_Switch_Port', names.providerPort, {
    type: 'localnet',
    addresses: 'unknown',
    options: ovsdbMap({ network_name: uplink.name }),
  });
  const chassis = network.chassis.map(({ member, name }) =>
    wantedRow('HA_Chassis', names.row('chassis', member), { chassis_name: name, priority: chassisPriority(network.id, member) }),
  );
  const port = wantedRow(
    'Logical_Router_Port',
    names.routerOutsidePort,
    { mac: hwaddr, networks: ovsdbSet(addresses.map(formatCidr)), options: ovsdbMap({ gateway_mtu: config['bridge.mtu'] || '1500' }) },
    { ha_chassis_group: [rowName('HA_Chassis_Group', names.chassisGroup)] },
  );
  return [
    routerPort,
    provider,
    ...chassis,
    wantedRow('HA_Chassis_Group', names.chassisGroup, {}, { ha_chassis: namesIn(chassis, 'HA_Chassis') }),
    port,
    wantedRow('Logical_Switch', names.outsideSwitch, {}, { ports: namesIn([routerPort, provider], 'Logical_Switch_Port') }),
    ...addresses.flatMap((address) => gatewayRows(network, names, address)),
  ];
}

/** The default route and the SNAT rules. */
function gatewayRows({ uplink, config }: OvnNetwork, names: OvnNames, { address: outside }: IpInterface): WantedRow[] {
  const { family } = outside;
  const gateway = uplinkGateway(uplink?.config ?? {}, family);
  const subnet = subnetsOf(config).find((one) => one.family === family);
  const route = gateway && {
    ip_prefix: family === 4 ? '0.0.0.0/0' : '::/0',
    nexthop: formatIp(gateway.address),
    output_port: names.routerOutsidePort,
  };
  const hwaddr = uplink?.config[`ipv${family}.gateway.hwaddr`];
  const isNat = subnet !== undefined && isTrue(config[`ipv${family}.nat`]);
  return [
    ...(route === undefined ? [] : [wantedRow('Logical_Router_Static_Route', names.row('default', family), route)]),
    ...(route !== undefined && hwaddr ? [macBinding(names.routerOutsidePort, route.nexthop, hwaddr)] : []),
    ...(isNat
      ? [
          wantedRow('NAT', names.row('snat', family), {
            type: 'snat',
            external_ip: config[`ipv${family}.nat.address`] || formatIp(outside),
            logical_ip: subnet.subnet,
            options: ovsdbMap({ stateless: 'false' }),
          }),
        ]
      : []),
  ];
}

/** Spreads the gateways of networks over the members. Every member computes the same priorities. */
function chassisPriority(network: number, member: number): number {
  const mixed = Math.imul(network * 7919 + member, 0x9e3779b1) >>> 0;
  return mixed >>> 17;
}

/** The options of the router's IPv6 advertisements. */
function advertisement(network: OvnNetwork, subnets: readonly OvnSubnet[]): Record<string, string> {
  const { config } = network;
  if (isFalse(config['ipv6.ra']) || !subnets.some(({ family }) => family === 6)) return { send_periodic: 'false' };
  const [server] = nameServers(network, 6);
  const mode = !hasDhcp(config, 6) ? 'slaac' : isTrue(config['ipv6.dhcp.stateful']) ? 'dhcpv6_stateful' : 'dhcpv6_stateless';
  return {
    address_mode: mode,
    send_periodic: 'true',
    min_interval: '30',
    max_interval: '60',
    mtu: config['bridge.mtu'] || '1500',
    // Advertisements reach the instances of all projects.
    ...(network.ports.some(({ project }) => project !== undefined) ? {} : { dnssl: searchDomains(config) }),
    ...(server === undefined ? {} : { rdnss: server }),
  };
}
