import { createHash } from 'node:crypto';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { isTrue, listItems } from '@incus/api/values/go-text.js';
import { type AclDirection, aclLines, type AclPolicy, type AclRule } from './acl-rules.js';
import { eui64Address, formatCidr, formatIp, MAC, networkOf, parseCidr, type IpInterface } from '../addresses/ip-address.js';
import { callerSets, type ClosedNic, grantRules, markingRule, portRules } from './closed-guests.js';
import { BRIDGES, chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';
import type { NicEgress } from '../config/egress-spec.js';

/** What a bridged NIC may send, and what may reach it. */
export interface NicRules {
  readonly macFiltering: boolean;
  /** The allowed source networks in CIDR form. An empty list blocks the protocol, and undefined leaves it unfiltered. */
  readonly ipv4: readonly string[] | undefined;
  readonly ipv6: readonly string[] | undefined;
  /** Undefined if the NIC has no ACLs. */
  readonly acl: AclPolicy | undefined;
  /** The addresses of a managed bridge and its `dns.nameservers`. Undefined for other bridges, whose servers are unknown. */
  readonly servers?: readonly string[];
  /** Set if the instance has an allow list. */
  readonly egress?: NicEgress;
  /** Set in a restricted project. */
  readonly closed?: ClosedNic;
  /** What the ACLs of its network and its own say to the clients of its instance's relays, as rules of an input chain. */
  readonly relays?: Readonly<Record<'network' | 'nic', readonly string[]>>;
}

/** No rules at all. */
export const NO_NIC_RULES: NicRules = { macFiltering: false, ipv4: undefined, ipv6: undefined, acl: undefined };

export interface NicFilter extends NicRules {
  readonly instanceKey: string;
  readonly device: string;
  /** The NIC's interface on the host. */
  readonly hostName: string;
  readonly hwaddr: string;
}

export const wantsFilter = (device: Readonly<Record<string, string>>): boolean =>
  ['mac', 'ipv4', 'ipv6'].some((what) => isTrue(device[`security.${what}_filtering`])) || listItems(device['security.acls']).length > 0;

/**
 * The source networks a NIC's configuration allows, in CIDR form.
 * @param device With `ipvN.address` as it was reserved, or `none` when the network has no DHCP.
 */
export function allowedNets(device: Readonly<Record<string, string>>, family: 4 | 6): string[] | undefined {
  if (!isTrue(device[`security.ipv${family}_filtering`])) return undefined;
  const address = device[`ipv${family}.address`] ?? '';
  if (address === 'none') return [];
  const routes = [...listItems(device[`ipv${family}.routes`]), ...listItems(device[`ipv${family}.routes.external`])];
  return [...(address === '' ? [] : [`${address}/${family === 4 ? 32 : 128}`]), ...routes];
}

function netOf(text: string, family: 4 | 6): IpInterface {
  const net = parseCidr(text);
  if (net?.address.family !== family) throw invalid(`invalid CIDR address: ${text}`);
  return net;
}

/**
 * The bridge's services that every instance may use: DHCP, DNS and the ICMP that they need. Routed packets enter the host too, so without
 * the destinations these ports would be open to the whole Internet.
 */
function servicesOfHost({ servers }: NicRules): string[] {
  const matchOf = (address: string): string => `${address.includes(':') ? 'ip6' : 'ip'} daddr ${address} `;
  const destinations = servers === undefined ? [''] : [...servers, ...ON_LINK].map(matchOf);
  return [...destinations.flatMap((match) => [`${match}udp dport { 53, 67, 547 }`, `${match}tcp dport 53`]), 'icmpv6 type { 133, 143 }'];
}

const FROM_HOST = ['udp sport { 67, 547 }', 'icmpv6 type 134'] as const;
/** DHCP broadcasts and link-local addresses, which are never routed. */
const ON_LINK = ['255.255.255.255', 'ff02::1:2', 'fe80::/10'] as const;
const NEIGHBOURS = ['ether type arp', 'icmpv6 type { 135, 136 }'] as const;

interface Side {
  /** The nft match for the NIC's packets in this direction. */
  readonly packets: string;
  readonly direction: AclDirection;
}

/**
 * The chain for the ACLs of one NIC. Neighbour discovery always works. The bridge's own services are reachable unless a rule forbids them.
 */
function accessRules(filter: NicFilter, sides: readonly Side[], services: readonly string[], canReject: boolean): string[] {
  const { acl, hostName } = filter;
  if (acl === undefined) return [];
  const directions = new Set(sides.map((side) => side.direction));
  const lines = (rules: readonly AclRule[]): string[] =>
    rules.filter((rule) => directions.has(rule.direction)).flatMap((rule) => aclLines(rule, hostName, { canReject }));
  return [
    ...sides.map(({ packets }) => `${packets} ct state established,related accept`),
    ...lines(acl.rules),
    ...sides.flatMap(({ packets }) => [...NEIGHBOURS, ...services].map((what) => `${packets} ${what} accept`)),
    ...lines(acl.defaults),
  ];
}

/** Chain names allow fewer characters and are shorter than device names. A hash keeps the labels of such names distinct. */
export function filterLabel({ instanceKey, device }: Pick<NicFilter, 'instanceKey' | 'device'>): string {
  const text = `${instanceKey}.${device}`;
  if (/^[-_a-zA-Z0-9./]{1,100}$/.test(text)) return text;
  const hash = createHash('sha256').update(text).digest('hex').slice(0, 16);
  return `${text.replace(/[^-_a-zA-Z0-9./]/g, '_').slice(0, 80)}.${hash}`;
}

/** The first bits of a network as a number, for comparing with bytes of a packet. */
function prefixHex(net: IpInterface): string {
  if (net.prefix % 8 !== 0) {
    throw invalid('Cannot create a hex prefix for an IPv6 subnet whose CIDR range is not divisible by 8');
  }
  const hex = networkOf(net).address.value.toString(16).padStart(32, '0');
  return `0x${hex.slice(0, net.prefix / 4)}`;
}

/** Sources the packet may have, as an anonymous set. */
const setOf = (nets: readonly IpInterface[]): string =>
  `{ ${nets.map((net) => (net.prefix === (net.address.family === 4 ? 32 : 128) ? formatIp(net.address) : formatCidr(networkOf(net)))).join(', ')} }`;

/**
 * `@nh,528,48` is the link-layer address in a neighbour advertisement, `@nh,384,…` the address it claims. Extension headers would move
 * both, so an advertisement whose next header (`@nh,48,8`) is not ICMPv6 is dropped.
 */
function macRules(from: string, hwaddr: string): string[] {
  return [
    `${from} ether saddr != ${hwaddr} drop`,
    `${from} ether type arp arp saddr ether != ${hwaddr} drop`,
    `${from} ether type ip6 icmpv6 type 136 @nh,48,8 != 58 drop`,
    `${from} ether type ip6 icmpv6 type 136 @nh,528,48 != 0x${hwaddr.replaceAll(':', '')} drop`,
  ];
}

function ipv4Rules(from: string, texts: readonly string[], passesDhcp: boolean): string[] {
  const nets = texts.map((text) => netOf(text, 4));
  if (nets.length === 0) return [`${from} ether type arp drop`, `${from} ether type ip drop`];
  const request = `${from} ether type ip ip saddr 0.0.0.0 ip daddr 255.255.255.255 udp dport 67 accept`;
  return [
    ...(passesDhcp ? [request] : []),
    `${from} ether type arp arp saddr ip != ${setOf(nets)} drop`,
    `${from} ether type ip ip saddr != ${setOf(nets)} drop`,
  ];
}

/** The link-local address that follows from the MAC. Neighbour discovery and DHCPv6 use it. */
function linkLocalOf(hwaddr: string): IpInterface[] {
  const address = eui64Address(netOf('fe80::/64', 6), hwaddr);
  return address === undefined ? [] : [{ address, prefix: 128 }];
}

function ipv6Rules(from: string, texts: readonly string[], hwaddr: string, toHost: boolean): string[] {
  if (texts.length === 0) return [`${from} ether type ip6 drop`];
  const nets = [...texts.map((text) => netOf(text, 6)), ...linkLocalOf(hwaddr)];
  const requests = [
    `${from} ether type ip6 ip6 saddr fe80::/10 ip6 daddr ff02::1:2 udp dport 547 accept`,
    `${from} ether type ip6 ip6 saddr fe80::/10 ip6 daddr ff02::2 icmpv6 type 133 accept`,
  ];
  const claims = nets.map((net) => `@nh,384,${net.prefix} != ${prefixHex(net)}`).join(' ');
  return [
    ...(toHost ? requests : []),
    `${from} ether type ip6 icmpv6 type 134 drop`,
    `${from} ether type ip6 icmpv6 type 136 ${claims} drop`,
    `${from} ether type ip6 ip6 saddr != ${setOf(nets)} drop`,
  ];
}

function rules(filter: NicFilter, hwaddr: string, toHost: boolean): string[] {
  const from = `iifname "${filter.hostName}"`;
  const { ipv4, ipv6 } = filter;
  const byAddress = (ipv4 ?? []).length + (ipv6 ?? []).length > 0;
  // Filtering addresses without filtering the MAC would let a guest answer for its neighbours.
  const byMac = filter.macFiltering || ipv4 !== undefined || ipv6 !== undefined;
  // The DHCP server may be elsewhere on the bridge. An accepted request skips all later rules, so a restricted NIC may only ask the host.
  const passesDhcp = toHost || (filter.acl === undefined && filter.egress === undefined);
  return [
    ...(byMac ? macRules(from, hwaddr) : []),
    ...(ipv4 === undefined ? [] : ipv4Rules(from, ipv4, passesDhcp)),
    ...(ipv6 === undefined ? [] : ipv6Rules(from, ipv6, hwaddr, toHost)),
    ...(byAddress ? [`${from} ether type != {arp, ip, ip6} drop`] : []),
  ];
}

/** The NIC's chains in table `bridge incus`, replaced in one transaction. Named as Incus names them. */
export function nicFilterRuleset(filter: NicFilter): string {
  const name = filterLabel(filter);
  const hwaddr = filter.hwaddr.toLowerCase();
  if (!MAC.test(hwaddr)) throw invalid(`Invalid MAC address ${JSON.stringify(filter.hwaddr)}`);
  if (!/^[-_a-zA-Z0-9.]{1,15}$/.test(filter.hostName)) throw invalid(`Invalid interface name ${JSON.stringify(filter.hostName)}`);
  const from = { packets: `iifname "${filter.hostName}"`, direction: 'egress' } as const;
  const to = { packets: `oifname "${filter.hostName}"`, direction: 'ingress' } as const;
  // The kernel rejects frames only where they come in.
  const access = {
    // A NIC with an allow list reaches only the gateway, which applies its ACLs.
    in: filter.egress === undefined ? accessRules(filter, [from], servicesOfHost(filter), true) : [],
    fwd: accessRules(filter, [from, to], [], false),
    out: accessRules(filter, [to], FROM_HOST, false),
  };
  const { closed } = filter;
  const marking = closed === undefined ? [] : [markingRule(from.packets)];
  const grants = closed === undefined ? [] : grantRules(from.packets, closed);
  const hasPortRules = closed !== undefined && (closed.peers !== 'all' || closed.memberMacs !== undefined);
  // The kernel allows 1,024 chains at a hook, so these rules have none of their own.
  const jumps = hasPortRules ? [from, to].map(({ packets }) => `${packets} jump closed.${name}`) : [];
  const lines = [
    ...clearLines(name),
    ...(closed?.memberMacs === undefined ? [] : callerSets()),
    `table bridge ${NFT_TABLE} {`,
    ...(hasPortRules ? chain(`closed.${name}`, undefined, portRules(filter.hostName, closed)) : []),
    ...(grants.length > 0 ? chain(`grants.${name}`, 'filter hook prerouting priority -200', grants) : []),
    ...chain(`in.${name}`, 'filter hook input priority -200', [...marking, ...rules(filter, hwaddr, true), ...access.in]),
    ...chain(`fwd.${name}`, 'filter hook forward priority -200', [...jumps, ...rules(filter, hwaddr, false), ...access.fwd]),
    ...(filter.acl === undefined ? [] : chain(`out.${name}`, 'filter hook output priority filter', access.out)),
    '}',
    ...relayLines(name, filter),
  ];
  return `${lines.join('\n')}\n`;
}

function relayLines(name: string, { relays }: NicRules): string[] {
  if (relays === undefined) return [];
  // A relay on port 53 leaves out the DNS servers of managed networks.
  const first = [
    'ct state established,related accept',
    `iifname @${BRIDGES} meta l4proto { tcp, udp } th dport 53 fib daddr . iif type local accept`,
  ];
  return [
    `add set inet ${NFT_TABLE} ${BRIDGES} { type ifname; }`,
    `table inet ${NFT_TABLE} {`,
    ...Object.entries(relays).flatMap(([owner, lines]) =>
      lines.length === 0 ? [] : chain(`${owner}relays.${name}`, 'filter hook input priority filter', [...first, ...lines]),
    ),
    '}',
  ];
}

function clearLines(name: string): string[] {
  const named = (...prefixes: string[]): string[] => prefixes.map((prefix) => `${prefix}.${name}`);
  return [
    ...dropChains('bridge', named('in', 'fwd', 'out', 'grants', 'closed')),
    ...dropChains('inet', named('networkrelays', 'nicrelays')),
  ];
}

export const nicFilterClearRuleset = (nic: Pick<NicFilter, 'instanceKey' | 'device'>): string =>
  `${clearLines(filterLabel(nic)).join('\n')}\n`;

const ownerOf = ({ instanceKey, device }: Pick<NicFilter, 'instanceKey' | 'device'>): string => `NIC "${device}" of "${instanceKey}"`;

/** @throws Fault. If the NIC has ACLs, the message names the kernel features that they need. */
export async function applyNicFilter(filter: NicFilter): Promise<void> {
  try {
    await ownRules.write({ owner: ownerOf(filter), script: nicFilterRuleset(filter) });
  } catch (error) {
    if (filter.acl === undefined) throw error;
    const needs = 'security.acls on a NIC needs a kernel with connection tracking and reject for bridges';
    throw faultFrom(`Failed setting access rules (${needs})`, error);
  }
}

/** Safe when there is no filter. */
export async function clearNicFilters(nics: readonly Pick<NicFilter, 'instanceKey' | 'device'>[]): Promise<void> {
  if (nics.length > 0) await ownRules.remove(nics.map(ownerOf), nics.map(nicFilterClearRuleset).join(''));
}
