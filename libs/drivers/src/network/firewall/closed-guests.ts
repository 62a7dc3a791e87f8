/**
 * Keeps the guests of a restricted project to each other, DNS and public addresses (decision 153). A NIC's own chains judge what it sends
 * to other ports, and mark what it sends to the host. Two chains for all guests judge the marked packets, with their connections.
 */
import type { Grant } from '@incus/api/projects/project-reach.js';
import { formatCidr, networkOf, parseSubnet } from '../addresses/ip-address.js';
import { TO_EGRESS_GATEWAY } from '../config/egress-spec.js';
import { BRIDGES, chain, dropChains, NFT_TABLE } from './nft-network.js';
import type { Ruleset } from './own-rules.js';

export interface ClosedNic {
  readonly grants: readonly Grant[];
  /**
   * Which ports of its network belong to its project: all, those of an interface group, or on a mesh those whose MAC addresses
   * {@link peersRuleset} lists under this name.
   */
  readonly peers: 'all' | { readonly group: number } | { readonly set: string };
  /** On a mesh: the first three bytes of the MAC addresses of the members. */
  readonly memberMacs?: string;
}

/** Bits of a packet's mark: a closed NIC has sent it to the host without a grant; its destination has a grant. */
const [CLOSED_MARK, GRANTED_MARK] = [0x400, 0x100];

const FAMILIES = [
  { word: 'ip', type: 'ipv4_addr', isOf: (subnet: string) => !subnet.includes(':') },
  { word: 'ip6', type: 'ipv6_addr', isOf: (subnet: string) => subnet.includes(':') },
] as const;

/** Apart from the groups of operators, and from those of mesh networks. */
export const groupOfProject = (projectId: number): number => 2 ** 29 + projectId;

const grantMatches = (grants: readonly Grant[]): string[] =>
  grants.flatMap(({ addresses, port }) => {
    const subnet = parseSubnet(addresses);
    if (subnet === undefined) return [];
    const to = `${subnet.address.family === 4 ? 'ip' : 'ip6'} daddr ${formatCidr(networkOf(subnet))}`;
    return port === undefined ? to : `${to} meta l4proto { tcp, udp } th dport ${port}`;
  });

/** For a prerouting chain: with br_netfilter, NAT has changed the destination before the other hooks. @param from Matches the NIC's packets. */
export const grantRules = (from: string, { grants }: ClosedNic): string[] =>
  grantMatches(grants).map((match) => `${from} ${match} meta mark set meta mark | ${GRANTED_MARK}`);

/** For the NIC's input chain, before any rule that accepts. */
export const markingRule = (from: string): string => `${from} meta mark & ${GRANTED_MARK} == 0 meta mark set meta mark | ${CLOSED_MARK}`;

const callersOf = (word: string): string => `closed_callers_${word}`;

/** The sets that {@link portRules} name. Not every kernel tracks connections within a bridge. */
export const callerSets = (): string[] =>
  FAMILIES.map(
    ({ word, type }) =>
      `add set bridge ${NFT_TABLE} ${callersOf(word)} { type ${type} . ${type} . inet_service . inet_service; size 65535; flags dynamic,timeout; timeout 120s; }`,
  );

const REPLIES = ['tcp flags & (ack | rst) != 0', 'icmp type { 0, 3 }', 'icmpv6 type { 1, 2, 129 }'];

/** The rules of a chain to which the NIC's frames of both directions jump. A different member does not know the NIC, so it gets only replies. */
export function portRules(port: string, { peers, memberMacs }: ClosedNic): string[] {
  const member = (side: 'saddr' | 'daddr'): string => `ether ${side} & ff:ff:ff:00:00:00 == ${memberMacs}:00:00:00`;
  const ofMembers = (rules: (word: string) => string): string[] =>
    memberMacs === undefined ? [] : FAMILIES.map(({ word }) => rules(word));
  return [
    ...ofMembers(
      (word) =>
        `oifname "${port}" ${member('saddr')} meta l4proto udp update @${callersOf(word)} { ${word} saddr . ${word} daddr . udp sport . udp dport }`,
    ),
    `iifname != "${port}" return`,
    'ether type arp return',
    'icmpv6 type { 135, 136 } return',
    `meta mark & ${GRANTED_MARK} != 0 return`,
    ...ofMembers((word) => `${member('daddr')} ${word} daddr . ${word} saddr . udp dport . udp sport @${callersOf(word)} return`),
    ...(memberMacs === undefined ? [] : [...REPLIES.map((reply) => `${member('daddr')} ${reply} return`), `${member('daddr')} drop`]),
    ...(peers === 'all' ? [] : ['group' in peers ? `oifgroup ${peers.group} return` : `ether daddr @${peers.set} return`, 'drop']),
  ];
}

const peerSet = (name: string): string => `set bridge ${NFT_TABLE} ${name}`;

const declared = (name: string): string[] => [`add table bridge ${NFT_TABLE}`, `add ${peerSet(name)} { type ether_addr; }`];

/** The MAC addresses that one project has on a mesh that it shares with others. */
export function peersRuleset(name: string, hwaddrs: readonly string[]): Ruleset {
  const elements = hwaddrs.length === 0 ? [] : [`add element bridge ${NFT_TABLE} ${name} { ${hwaddrs.join(', ')} }`];
  return { owner: `the guests in "${name}"`, script: `${[...declared(name), `flush ${peerSet(name)}`, ...elements].join('\n')}\n` };
}

/** It fails while a NIC's rules name the set. */
export const peersClearScript = (name: string): string => `${[...declared(name), `delete ${peerSet(name)}`].join('\n')}\n`;

const REFUSED = ['meta l4proto tcp reject with tcp reset', 'reject with icmpx type admin-prohibited'];

/** @param internal The subnets that are not public. */
export function closedGuestsRuleset(internal: readonly string[]): Ruleset {
  // Other programs may use the same bit on their interfaces.
  const first = [`meta mark & ${CLOSED_MARK} == 0 accept`, `iifname != @${BRIDGES} accept`, 'ct direction reply accept'];
  const toBridge = 'fib daddr . iif type { local, broadcast, multicast }';
  const toHost = [
    ...first,
    'ct state related accept',
    // The gateway refuses what is not public, unless an administrator has named it.
    `${TO_EGRESS_GATEWAY} accept`,
    `meta l4proto { tcp, udp } th dport 53 ${toBridge} accept`,
    `udp dport { 67, 547 } ${toBridge} accept`,
    `icmp type 8 ${toBridge} accept`,
    `icmpv6 type 128 ${toBridge} accept`,
    'icmpv6 type { 131, 133, 135, 136, 143 } accept',
    ...REFUSED,
  ];
  const inside = FAMILIES.map(({ word, isOf }) => `${word} daddr { ${internal.filter(isOf).join(', ')} }`);
  const routed = [...first, ...[`oifname @${BRIDGES}`, 'ct status dnat', ...inside].map((match) => `${match} goto closed_refusal`)];
  const lines = [
    ...dropChains('inet', ['closed_in', 'closed_fwd', 'closed_refusal']),
    `add set inet ${NFT_TABLE} ${BRIDGES} { type ifname; }`,
    `table inet ${NFT_TABLE} {`,
    ...chain('closed_refusal', undefined, REFUSED),
    ...chain('closed_in', 'filter hook input priority -5', toHost),
    ...chain('closed_fwd', 'filter hook forward priority -5', routed),
    '}',
  ];
  return { owner: 'the guests of restricted projects', script: `${lines.join('\n')}\n` };
}
