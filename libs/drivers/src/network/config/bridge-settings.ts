import { Fault } from '@incus/base/fault.js';
import { usesOpenVSwitch } from '@incus/api/networks/network-types.js';
import { isTrue, isTrueOrEmpty, listItems } from '@incus/api/values/go-text.js';
import { type Tunnel, tunnelNames, tunnelOf } from './tunnels.js';
import { formatIp, networkOf, parseCidr, parseIp, type IpAddress, type IpInterface } from '../addresses/ip-address.js';
import { canonicalConfig } from '../addresses/canonical-values.js';

/** What a bridge does for one address family. */
export interface FamilySettings {
  readonly gateway: IpInterface;
  readonly subnet: IpInterface;
  readonly dhcp: boolean;
  readonly firewall: boolean;
  readonly routing: boolean;
  /** Source address of outgoing traffic: the leaving interface's, or a fixed one. */
  readonly nat: 'off' | 'masquerade' | IpAddress;
  /** With NAT, only these sources outside the host may open connections. */
  readonly inbound: readonly string[];
  /** Networks reached through the bridge, canonical CIDR. */
  readonly routes: readonly string[];
}

export interface ExternalInterface {
  readonly name: string;
  /** Set when the interface is a VLAN the driver creates if it is missing. */
  readonly vlan: { readonly parent: string; readonly id: number } | undefined;
  /** For a tunnel of an OVN network: the arguments of `ip link add` after the name. */
  readonly tunnel?: string;
}

export type DnsMode = 'managed' | 'dynamic' | 'none';

/** A validated bridge configuration, defaults filled in and text turned into values. */
export interface BridgeSettings {
  readonly isOpenVSwitch: boolean;
  readonly mtu: number;
  readonly hwaddr: string | undefined;
  readonly externalInterfaces: readonly ExternalInterface[];
  readonly tunnels: readonly Tunnel[];
  readonly ipv4: FamilySettings | undefined;
  readonly ipv6: FamilySettings | undefined;
  readonly dhcp4: { readonly ranges: readonly string[]; readonly expiry: string; readonly gateway: string; readonly routes: string };
  readonly dhcp6: { readonly ranges: readonly string[]; readonly expiry: string; readonly stateful: boolean };
  readonly dns: { readonly mode: DnsMode; readonly domain: string; readonly search: string; readonly nameservers: readonly IpAddress[] };
  /** Whether DNS has the names of the host's `/etc/hosts`. */
  readonly servesHostNames: boolean;
  /** Whether it sends router advertisements. */
  readonly advertises: boolean;
  readonly snoopsMulticast: boolean;
  readonly filtersVlans: boolean;
  readonly rawDnsmasq: string;
  /** Further addresses of the bridge, in canonical CIDR form. */
  readonly otherAddresses: readonly string[];
  /** DHCP serves only NICs with a reservation, and DNS learns no names from leases. */
  readonly isReservedOnly: boolean;
}

export const MTU_DEFAULT = 1500;
/** Leaves room for the encapsulation on an ordinary underlay. */
const MTU_TUNNEL_DEFAULT = 1400;

function familySettings(get: (key: string) => string, family: 4 | 6): FamilySettings | undefined {
  const key = (suffix: string): string => get(`ipv${family}.${suffix}`);
  const text = key('address');
  if (text === '' || text === 'none') return undefined;
  const gateway = parseCidr(text);
  if (gateway === undefined) throw new Fault('internal', `Network address ${JSON.stringify(text)} was not resolved before use`);
  const natAddress = parseIp(key('nat.address'));
  const onByDefault = (suffix: string): boolean => isTrueOrEmpty(key(suffix));
  return {
    gateway,
    subnet: networkOf(gateway),
    dhcp: onByDefault('dhcp'),
    firewall: onByDefault('firewall'),
    routing: onByDefault('routing'),
    nat: isTrue(key('nat')) ? (natAddress ?? 'masquerade') : 'off',
    inbound: listItems(key('nat.inbound')),
    routes: listItems(key('routes')),
  };
}

/** Parses `bridge.external_interfaces`. */
export const externalInterfacesOf = (list: string | undefined): ExternalInterface[] =>
  listItems(list).map((entry) => {
    const [name = '', parent, id] = entry.split('/').map((part) => part.trim());
    return { name, vlan: parent === undefined || id === undefined ? undefined : { parent, id: Number(id) } };
  });

/** @param config Must have passed `checkBridgeConfig` and hold no `auto`. */
export function bridgeSettings(network: string, given: Readonly<Record<string, string>>): BridgeSettings {
  const config = canonicalConfig(given);
  const get = (key: string): string => (Object.hasOwn(config, key) ? (config[key] ?? '') : '');
  const tunnels = tunnelNames(config);
  const mode = get('dns.mode');
  const isOpenVSwitch = usesOpenVSwitch(config);
  const ipv6 = familySettings(get, 6);
  return {
    isOpenVSwitch,
    mtu: Number(get('bridge.mtu')) || (tunnels.length > 0 ? MTU_TUNNEL_DEFAULT : MTU_DEFAULT),
    hwaddr: get('bridge.hwaddr').toLowerCase() || undefined,
    externalInterfaces: externalInterfacesOf(get('bridge.external_interfaces')),
    tunnels: tunnels.flatMap((name) => tunnelOf(get, network, name) ?? []),
    ipv4: familySettings(get, 4),
    ipv6,
    dhcp4: {
      ranges: listItems(get('ipv4.dhcp.ranges')),
      expiry: get('ipv4.dhcp.expiry') || '1h',
      gateway: get('ipv4.dhcp.gateway'),
      routes: get('ipv4.dhcp.routes').replaceAll(' ', ''),
    },
    dhcp6: {
      ranges: listItems(get('ipv6.dhcp.ranges')),
      expiry: get('ipv6.dhcp.expiry') || '1h',
      stateful: isTrue(get('ipv6.dhcp.stateful')),
    },
    dns: {
      mode: mode === 'dynamic' || mode === 'none' ? mode : 'managed',
      domain: get('dns.domain') || 'incus',
      search: get('dns.search').trim(),
      nameservers: listItems(get('dns.nameservers')).flatMap((text) => parseIp(text) ?? []),
    },
    servesHostNames: isTrueOrEmpty(get('dns.include_hosts')),
    advertises: get('ipv6.ra') === '' ? mode !== 'none' || servesGuests(ipv6) : isTrue(get('ipv6.ra')),
    snoopsMulticast: (isOpenVSwitch ? isTrue : isTrueOrEmpty)(get('bridge.multicast_snooping')),
    filtersVlans: true,
    rawDnsmasq: get('raw.dnsmasq'),
    otherAddresses: [],
    isReservedOnly: false,
  };
}

/** Whether the network needs a DNS and DHCP server at all. */
export function usesDnsmasq(settings: BridgeSettings): boolean {
  const { ipv4, ipv6, dns, advertises } = settings;
  if (ipv4 === undefined && ipv6 === undefined) return false;
  const hasDhcp6 = ipv6?.dhcp === true && !isLinkLocal(ipv6);
  return dns.mode !== 'none' || ipv4?.dhcp === true || hasDhcp6 || (ipv6 !== undefined && advertises);
}

/** In `fe80::/10`. */
export const isLinkLocal = ({ gateway: { address } }: FamilySettings): boolean => address.family === 6 && address.value >> 118n === 0x3fan;

/** Whether a router advertisement would have a purpose other than DNS. Without one, it only misleads the guests. */
const servesGuests = (ipv6: FamilySettings | undefined): boolean => ipv6 !== undefined && (ipv6.dhcp || ipv6.routing) && !isLinkLocal(ipv6);

export const gatewayText = (family: FamilySettings): string => formatIp(family.gateway.address);

/** The keys that {@link serverAddresses} depends on. */
export const SERVER_KEYS: ReadonlySet<string> = new Set(['ipv4.address', 'ipv6.address', 'dns.nameservers']);

/** Where the guests of a bridge find DHCP and DNS. */
export const serverAddresses = ({ ipv4, ipv6, dns }: BridgeSettings): string[] => [
  ...[ipv4, ipv6].filter((family) => family !== undefined).map(gatewayText),
  ...dns.nameservers.map(formatIp),
];
