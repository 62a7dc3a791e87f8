/** The firewall rules of a mesh network: those of a bridge, and those that its tunnel needs. */
import { familyOf, formatCidr } from '../addresses/ip-address.js';
import type { BridgeSettings } from '../config/bridge-settings.js';
import { aclLines, type AclDirection, type AclPolicy } from '../firewall/acl-rules.js';
import { BRIDGES, chain, dropChains, networkRuleset, NFT_TABLE, policyOf } from '../firewall/nft-network.js';
import { type MeshPlan, type MeshTunnel } from './mesh-plan.js';
import { listenerChains, listenerLines, notToHost } from './mesh-listeners.js';
import { portGroupOf } from '../firewall/bridge-netfilter.js';

const FAMILIES = [
  { field: 'ipv4', ip: 'ip' },
  { field: 'ipv6', ip: 'ip6' },
] as const;

const CHAINS = {
  inet: ['meshraw', 'meshrawout', 'meshin', 'meshfwd', 'meshegress', 'meshingress'],
  bridge: ['meshpre', 'meshin', 'meshout'],
} as const;

const clearLines = (bridge: string): string[] =>
  (['inet', 'bridge'] as const).flatMap((family) =>
    dropChains(family, [...CHAINS[family].map((prefix) => `${prefix}.${bridge}`), ...(family === 'inet' ? listenerChains(bridge) : [])]),
  );

/** Removes what {@link meshRuleset} adds to the rules of a bridge. */
export const meshClearRuleset = (bridge: string): string => `${clearLines(bridge).join('\n')}\n`;

/**
 * @param kernel.matchesBridges Rules can ask for the bridge of a port.
 * @throws Fault `invalid` for ACL rules that the host's firewall does not support
 */
export function meshRuleset(plan: MeshPlan, kernel = { matchesBridges: true }): string {
  const { bridge, settings, tunnel } = plan;
  const policy = policyOf(plan.spec);
  const named = (prefix: string, hook: string, rules: readonly string[]): string[] =>
    rules.length === 0 ? [] : chain(`${prefix}.${bridge}`, `filter hook ${hook}`, rules);
  const lines = [
    ...clearLines(bridge),
    `table inet ${NFT_TABLE} {`,
    ...named('meshraw', 'prerouting priority -300', tunnel ? [...notSpoofed(tunnel), ...untracked(tunnel, 'daddr')] : []),
    ...named('meshrawout', 'output priority -300', tunnel ? untracked(tunnel, 'saddr') : []),
    ...named('meshin', 'input priority -10', [...(tunnel ? fromMembersOnly(tunnel) : []), ...ownDnsRules(plan), ...notToHost(plan)]),
    ...named('meshfwd', 'forward priority -10', isolationRules(plan)),
    ...named('meshegress', 'forward priority filter', policy ? innerAcl(plan, policy, 'egress') : []),
    ...named('meshingress', 'forward priority filter', policy ? innerAcl(plan, policy, 'ingress') : []),
    ...listenerLines(plan),
    '}',
    `table bridge ${NFT_TABLE} {`,
    ...named('meshpre', 'prerouting priority -250', [
      ...(policy ? untaggedOnly(plan, kernel.matchesBridges) : []),
      ...arrivalRules(plan, policy !== undefined),
    ]),
    // Only a guest's own member knows whether it may reach the host.
    ...named('meshin', 'input priority -250', tunnel ? [`iifname "${tunnel.name}" meta pkttype != host meta l4proto udp drop`] : []),
    ...named('meshout', 'output priority -250', departureRules(plan)),
    '}',
  ];
  const betweenMembers = memberSets(plan).map(([ip, set]) => `${ip} saddr ${set} ${ip} daddr ${set} accept`);
  const ofBridge = networkRuleset(bridge, routed(settings), { policy, exempt: [`${inner(bridge)} accept`, ...betweenMembers] });
  return `${ofBridge}${lines.join('\n')}\n`;
}

/** A bridge without routing also rejects what it forwards between its own ports. {@link isolationRules} does not. */
const routed = ({ ipv4, ipv6, ...others }: BridgeSettings): BridgeSettings => ({
  ...others,
  ...{ ipv4: ipv4 && { ...ipv4, routing: true }, ipv6: ipv6 && { ...ipv6, routing: true } },
});

const inner = (bridge: string): string => `iifname "${bridge}" oifname "${bridge}"`;

/** The members' own addresses, for each family that has any. */
const memberSets = ({ members }: MeshPlan): (readonly [ip: string, set: string])[] =>
  FAMILIES.flatMap(({ field, ip }) => {
    const addresses = members.flatMap((member) => member[field] ?? []);
    return addresses.length === 0 ? [] : [[ip, `{ ${addresses.join(', ')} }`] as const];
  });

/** Matches by VNI too: other programs may have tunnels on the same port. */
const packetsOf = ({ port, vni }: MeshTunnel): string => `udp dport ${port} @th,96,24 ${vni}`;

const outer = (tunnel: MeshTunnel, side: 'saddr' | 'daddr', addresses: readonly string[]): string =>
  `${packetsOf(tunnel)} ${withAddress(side, addresses)}`;

const withAddress = (side: 'saddr' | 'daddr', addresses: readonly string[]): string =>
  `${familyOf(addresses[0] ?? '') === 4 ? 'ip' : 'ip6'} ${side} { ${[...new Set(addresses)].join(', ')} }`;

function untracked(tunnel: MeshTunnel, side: 'saddr' | 'daddr'): string[] {
  const { wireguard, local } = tunnel;
  const ofWireguard = wireguard && `udp sport ${wireguard.port} udp dport ${wireguard.port} ${withAddress(side, [wireguard.own.endpoint])}`;
  return [outer(tunnel, side, [local]), ...(ofWireguard === undefined ? [] : [ofWireguard])].map((packets) => `${packets} notrack`);
}

/** NAT would give a guest's packet the address of this member. */
export function notFromGuests(tunnel: MeshTunnel): string[] {
  const { wireguard, local, remotes } = tunnel;
  const toMembers = withAddress('daddr', wireguard?.endpoints ?? [local, ...remotes.values()]);
  return [packetsOf(tunnel), ...(wireguard ? [`udp dport ${wireguard.port}`] : [])].map((packets) => `${packets} ${toMembers} drop`);
}

/** A guest can claim a member's address, but the route to that address does not lead to the guest. Linux 5.15 checks that only before routing. */
const notSpoofed = (tunnel: MeshTunnel): string[] =>
  tunnel.wireguard ? [] : [`${outer(tunnel, 'daddr', [tunnel.local])} fib saddr . iif oif missing drop`];

/** A packet that is tracked had a different destination when {@link notSpoofed} saw it. */
function fromMembersOnly(tunnel: MeshTunnel): string[] {
  const { local, remotes } = tunnel;
  const ip = familyOf(local) === 4 ? 'ip' : 'ip6';
  const arrival = tunnel.wireguard ? `iifname "${tunnel.wireguard.name}"` : 'ct state untracked';
  const accepted = `${outer(tunnel, 'saddr', [...new Set(remotes.values())])} ${ip} daddr ${local} ${arrival} accept`;
  return [...(remotes.size === 0 ? [] : [accepted]), `${packetsOf(tunnel)} drop`];
}

/** dnsmasq listens on the member's own address too. */
const ownDnsRules = ({ bridge, own }: MeshPlan): string[] =>
  FAMILIES.flatMap(({ field, ip }) =>
    own?.[field] ? [`iifname != "${bridge}" iifname != "lo" ${ip} daddr ${own[field]} meta l4proto { tcp, udp } th dport 53 drop`] : [],
  );

/**
 * The two directions of a connection between networks would pass different members, so no member could filter it. Therefore a mesh network
 * is not routed to other managed networks, and with NAT it accepts new connections only through forwards.
 */
function isolationRules({ bridge, settings, tunnel }: MeshPlan): string[] {
  const [from, to] = [`iifname "${bridge}"`, `oifname "${bridge}"`];
  const ofFamilies = FAMILIES.flatMap(({ field, ip }) => {
    const family = settings[field];
    if (family?.routing !== true) return [`${from} meta nfproto ${field} reject`, `${to} meta nfproto ${field} drop`];
    return [`${from} ${ip} saddr != ${formatCidr(family.subnet)} drop`];
  });
  const hidden = FAMILIES.filter(({ field }) => settings[field] !== undefined && settings[field].nat !== 'off');
  return [
    ...(tunnel === undefined ? [] : notFromGuests(tunnel)),
    `${inner(bridge)} accept`,
    ...ofFamilies,
    'ct status dnat accept',
    `${from} oifname @${BRIDGES} reject`,
    `${to} iifname @${BRIDGES} drop`,
    ...hidden.map(({ field }) => `${to} meta nfproto ${field} ct state { new, invalid, untracked } drop`),
  ];
}

/**
 * Traffic between two guests needs the consent of the egress rules and of the ingress rules. What a member sends or receives is judged on
 * that member, where a forwarded connection still has its real source.
 */
function innerAcl(plan: MeshPlan, { rules, defaults }: AclPolicy, direction: AclDirection): string[] {
  const { bridge } = plan;
  return [
    `iifname != "${bridge}" accept`,
    `oifname != "${bridge}" accept`,
    'ct state established,related accept',
    'icmpv6 type { 135, 136 } accept',
    ...memberSets(plan).flatMap(([ip, set]) => [`${ip} saddr ${set} accept`, `${ip} daddr ${set} accept`]),
    ...[...rules, ...defaults].filter((rule) => rule.direction === direction).flatMap((rule) => aclLines(rule, bridge)),
  ];
}

/** br_netfilter ignores frames with a VLAN tag, and a guest takes one of VLAN 0 as untagged. So they would pass all ACLs. */
function untaggedOnly({ bridge }: MeshPlan, matchesBridges: boolean): string[] {
  const fromPort = matchesBridges ? `meta ibrname "${bridge}"` : `iifgroup ${portGroupOf(bridge)}`;
  return [`${fromPort} @ll,96,16 { 0x8100, 0x88a8 } drop`];
}

/** Each member answers DHCP and router solicitations for its own guests only. */
function arrivalRules(plan: MeshPlan, hasAcls: boolean): string[] {
  const { settings, tunnel, own } = plan;
  const from = `iifname "${tunnel?.name}"`;
  // ACLs trust the members' addresses.
  const spoofed = memberSets(plan).map(([ip, set]) => `${tunnel ? `iifname != "${tunnel.name}" ` : ''}${ip} saddr ${set} drop`);
  const ofTunnel = [
    ...(settings.ipv4?.dhcp === true ? [`${from} ether type ip udp dport { 67, 68 } drop`] : []),
    ...(settings.ipv6?.dhcp === true ? [`${from} ether type ip6 udp dport { 546, 547 } drop`] : []),
    ...(settings.ipv6 !== undefined && settings.advertises ? [`${from} icmpv6 type { 133, 134 } drop`] : []),
    // A guest that has migrated here still knows this member by the address of its tunnel.
    `ether daddr ${own?.hwaddr} meta pkttype set host`,
  ];
  return [...(hasAcls ? spoofed : []), ...(tunnel === undefined ? [] : ofTunnel)];
}

/** The bridge has the gateway's MAC address on every member, so a reply to that address would never return through the tunnel. */
function departureRules({ tunnel, own }: MeshPlan): string[] {
  if (tunnel === undefined) return [];
  const to = `oifname "${tunnel.name}"`;
  return [
    ...(own?.ipv4 ? [`${to} arp saddr ip ${own.ipv4} arp saddr ether set ${own.hwaddr} accept`] : []),
    `${to} ether type arp drop`,
    `${to} ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 drop`,
  ];
}
