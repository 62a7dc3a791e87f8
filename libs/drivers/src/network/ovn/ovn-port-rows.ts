import { isTrue, listItems } from '@incus/api/values/go-text.js';
import { ovsdbMap, type OvsdbRow, ovsdbSet, setStrings } from '../../ovsdb/ovsdb-values.js';
import { formatIp, parseCidr, parseIp, reverseName, type IpAddress, type IpFamily } from '../addresses/ip-address.js';
import { groupRows } from './ovn-acl-rows.js';
import { dhcpKey, dhcpRows } from './ovn-dhcp-rows.js';
import { ovnNames, type OvnNames } from './ovn-names.js';
import type { OvnNetwork, OvnPort } from './ovn-network.js';
import { dnsDomain, hasDhcp } from './ovn-addresses.js';
import { type RowName, rowName, wantedRow, type WantedRow } from './northbound-rows.js';
import { limitRows, portSecurity } from './ovn-port-limits.js';

/** The most addresses of an external route that the router answers for. Each one needs an entry. */
const PROXIED_MAX = 4096;

/** What a NIC adds to its network besides its port. */
export interface PortPart {
  /** Networks that are reached through the instance. */
  readonly routes: readonly string[];
  /** Addresses that the router answers for on the uplink. */
  readonly proxied: readonly string[];
}

const ROUTE_KEYS = ['ipv4.routes', 'ipv6.routes', 'ipv4.routes.external', 'ipv6.routes.external'];

export function portPart({ config, uplink }: Pick<OvnNetwork, 'config' | 'uplink'>, port: OvnPort): PortPart {
  const addressOf = (family: IpFamily): string | undefined => (family === 4 ? port.ipv4 : port.ipv6);
  const families = ([4, 6] as const).filter((family) => addressOf(family) !== undefined);
  const own = (family: IpFamily): string => `${addressOf(family) ?? ''}/${family === 4 ? 32 : 128}`;
  const listed = (keys: readonly string[]): string[] => keys.flatMap((key) => (port.config[key] ? listItems(port.config[key]) : []));
  const routes = [...new Set([...listed(ROUTE_KEYS), ...families.filter((family) => isTrue(config[`ipv${family}.l3only`])).map(own)])];
  const isProxied = uplink !== undefined && ['', 'l2proxy'].includes(uplink.config['ovn.ingress_mode'] ?? '');
  if (!isProxied) return { routes, proxied: [] };
  const direct = families.filter((family) => !isTrue(config[`ipv${family}.nat`])).flatMap((family) => addressOf(family) ?? []);
  return { routes, proxied: [...new Set([...direct, ...listed(ROUTE_KEYS.slice(2)).flatMap(addressesIn)])] };
}

function addressesIn(route: string): string[] {
  const net = parseCidr(route);
  if (net === undefined) return [];
  const count = Math.min(PROXIED_MAX, 2 ** ((net.address.family === 4 ? 32 : 128) - net.prefix));
  const at = (offset: number): IpAddress => ({ family: net.address.family, value: net.address.value + BigInt(offset) });
  return Array.from({ length: count }, (_, offset) => formatIp(at(offset)));
}

const NOTHING = ovsdbSet([]);

/** The rows of a NIC: its port, its DNS records and its routes. */
export function portRows(network: OvnNetwork, port: OvnPort): WantedRow[] {
  const names = ovnNames(network.id);
  const { config } = network;
  const { routes, proxied } = portPart(network, port);
  const addresses = [port.ipv4, port.ipv6].filter((address) => address !== undefined);
  const dhcp = (family: IpFamily) => (hasDhcp(config, family) ? [rowName('DHCP_Options', dhcpKey(network, family, port.project))] : []);
  const targetOf = (route: string): string | undefined => (parseCidr(route)?.address.family === 4 ? port.ipv4 : port.ipv6);
  return [
    wantedRow(
      'Logical_Switch_Port',
      port.name,
      {
        addresses: ovsdbSet([[port.hwaddr, ...addresses].join(' '), ...(isTrue(port.config['security.promiscuous']) ? ['unknown'] : [])]),
        port_security: ovsdbSet(portSecurity(port, routes)),
        parent_name: port.parent ?? NOTHING,
        // ovn-northd copies tag_request to tag. Before 26.03.2 it does not clear tag when the request is removed.
        ...(port.parent === undefined ? { tag_request: NOTHING, tag: NOTHING } : { tag_request: Number(port.config['vlan']) }),
      },
      { dhcpv4_options: dhcp(4), dhcpv6_options: dhcp(6) },
    ),
    ...(config['dns.mode'] === 'none' || addresses.length === 0 || port.parent !== undefined
      ? []
      : [dnsRow(names.row('dns', port.name), `${port.dnsName}.${dnsDomain(config)}`.toLowerCase(), addresses)]),
    ...routes.flatMap((route) => {
      const nexthop = targetOf(route);
      if (nexthop === undefined) return [];
      return [
        wantedRow('Logical_Router_Static_Route', names.row('route', port.name, route), {
          ip_prefix: route,
          nexthop,
          output_port: names.routerInsidePort,
        }),
      ];
    }),
    ...limitRows(names, port),
    ...externalAddressRows(network, names, port),
    ...proxied.map((address) =>
      wantedRow('NAT', names.row('proxied', port.name, address), {
        type: 'dnat_and_snat',
        external_ip: address,
        logical_ip: address,
        options: ovsdbMap({ stateless: 'true' }),
      }),
    ),
  ];
}

/** The addresses of a name, and a PTR record for each. */
function dnsRow(key: string, name: string, addresses: readonly string[]): WantedRow {
  const forward = { [name]: addresses.join(' ') };
  const reverse = Object.fromEntries(addresses.map((address) => [reverseName(address), name]));
  return { ...wantedRow('DNS', key, { records: ovsdbMap({ ...reverse, ...forward }) }), tolerated: { records: ovsdbMap(forward) } };
}

/** SNAT rules that give a NIC's outgoing traffic the address of a forward instead of the network's. */
const externalAddressRows = ({ forwards }: OvnNetwork, names: OvnNames, port: OvnPort): WantedRow[] =>
  (['ipv4', 'ipv6'] as const).flatMap((family) => {
    const [inside, text] = [port[family], port.config[`${family}.address.external`]];
    const outside = text ? parseIp(text) : undefined;
    const forward = outside && forwards.find(({ listenAddress }) => listenAddress === formatIp(outside));
    if (inside === undefined || forward === undefined) return [];
    return wantedRow('NAT', names.row('snat', port.name, family), { type: 'snat', external_ip: forward.listenAddress, logical_ip: inside });
  });

/** The rows to add for one more port. @param network The network with only this port. */
export function singlePortRows(network: OvnNetwork, port: OvnPort): WantedRow[] {
  const names = ovnNames(network.id);
  const rows = portRows(network, port);
  const { routes } = portPart(network, port);
  const named = (table: string): RowName[] => rows.filter((row) => row.table === table).map(({ key }) => rowName(table, key));
  const part = (table: string, key: string, rest: Pick<WantedRow, 'joins' | 'texts'>): WantedRow => ({
    ...{ table, key, columns: {}, isPart: true },
    ...rest,
  });
  const ports = named('Logical_Switch_Port');
  return [
    ...(port.project === undefined ? [] : dhcpRows(network, port.project)),
    ...rows,
    part('Logical_Switch', names.insideSwitch, { joins: { ports, dns_records: named('DNS'), qos_rules: named('QoS') } }),
    part('Logical_Router', names.router, { joins: { static_routes: named('Logical_Router_Static_Route'), nat: named('NAT') } }),
    // An ACL that no port had before needs its rules, too.
    ...groupRows(network, names).map(({ refs = {}, ...row }): WantedRow => {
      if (row.table !== 'Port_Group') return { ...row, refs };
      const { ports: members = [], ...others } = refs;
      return { ...row, refs: others, joins: { ports: members } };
    }),
    ...([4, 6] as const).map((family) =>
      part('Address_Set', names.addresses(family), {
        texts: { addresses: routes.filter((route) => parseCidr(route)?.address.family === family) },
      }),
    ),
  ];
}

/** Parses the addresses of a port's row: `MAC IPv4 IPv6`, plus `unknown` if the port is promiscuous. */
export function addressesOf(row: OvsdbRow): Pick<OvnPort, 'ipv4' | 'ipv6'> {
  const [, ...addresses] = (setStrings(row['addresses']).find((text) => text !== 'unknown') ?? '').split(' ');
  const find = (family: IpFamily): string | undefined => addresses.find((address) => address.includes(':') === (family === 6));
  return { ipv4: find(4), ipv6: find(6) };
}
