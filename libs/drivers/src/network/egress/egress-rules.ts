/** The firewall rules of a NIC with an allow list. They name its port, so they can be written before that exists. */
import type { EgressEntry } from '@incus/api/instances/egress.js';
import { type EgressKind, egressKindOf, type EgressRule } from '@incus/api/instances/egress-config.js';
import { messageOf } from '@incus/base/fault.js';
import { listNft } from '../../host/network/nft.js';
import { NEVER_REACHED } from '../addresses/internal-addresses.js';
import { parseIp } from '../addresses/ip-address.js';
import { EGRESS_MARK, type EgressGuest, GATEWAY_PORTS, HAS_EGRESS_MARK, routerOf, STAND_INS } from '../config/egress-spec.js';
import { chain, dropChains, NFT_TABLE } from '../firewall/nft-network.js';
import { ownRules, type Ruleset } from '../firewall/own-rules.js';
import { standInsOf } from './stand-ins.js';

const FAMILIES = ['bridge', 'inet'] as const;
const CHAINS = { bridge: ['pre', 'fwd', 'out'], inet: ['nat', 'pre', 'in'] } as const;
const REFUSAL_SECONDS = 3_600;
const IS_UNMARKED = `meta mark & ${EGRESS_MARK} == 0`;
const RATE = 'limit rate over 500/second burst 1000 packets';

const dynamicSet = (type: string, size: number, seconds: number): string =>
  `{ type ${type}; size ${size}; flags dynamic,timeout; timeout ${seconds}s; }`;

const REFUSAL_SETS = {
  ports: dynamicSet('ipv4_addr . inet_proto . inet_service', 100, REFUSAL_SECONDS),
  hosts: dynamicSet('ipv4_addr', 20, REFUSAL_SECONDS),
};

/** Not every kernel tracks connections within a bridge, so two sets record which neighbours have called. */
const SETS = {
  inet: REFUSAL_SETS,
  bridge: {
    ...REFUSAL_SETS,
    tcpcallers: dynamicSet('ipv4_addr . inet_service', 4_096, 5 * 86_400),
    udpcallers: dynamicSet('ipv4_addr . inet_service . inet_service', 4_096, 120),
  },
};

const nameOf = ({ id }: EgressGuest, part: string): string => `egress.${id}.${part}`;

const ownerOf = ({ device, instanceKey }: EgressGuest): string => `egress list of NIC "${device}" of "${instanceKey}"`;

const countingRules = (guest: EgressGuest): string[] => [
  `meta pkttype { broadcast, multicast } drop`,
  `meta l4proto { tcp, udp } update @${nameOf(guest, 'ports')} { ip daddr . meta l4proto . th dport counter }`,
  `meta l4proto != { tcp, udp } update @${nameOf(guest, 'hosts')} { ip daddr counter }`,
];

/** dnsmasq sends its reply, which repeats options of the request, to the address in `giaddr` or `ciaddr`. A fragment could hide both. */
function dhcpRules({ address = '' }: EgressGuest): string[] {
  const ciaddr = '@th,160,32';
  const giaddr = '@th,256,32';
  const refused = ['ip frag-off & 0x3fff != 0', `${giaddr} != 0`, `${ciaddr} != 0 ${ciaddr} != ${parseIp(address)?.value ?? 0}`];
  return refused.map((match) => `ether type ip udp dport 67 ${match} drop`);
}

function bridgeChains(guest: EgressGuest): string[] {
  const { hostName, hwaddr, address } = guest;
  const ofOthers = `iifname != "${hostName}" accept`;
  const to = `oifname "${hostName}"`;
  const tcpCallers = nameOf(guest, 'tcpcallers');
  const udpCallers = nameOf(guest, 'udpcallers');
  const ifAddressed = (...rules: string[]): string[] => (address === undefined ? [] : rules);
  return [
    ...chain(nameOf(guest, 'pre'), 'filter hook prerouting priority -300', [
      ofOthers,
      `ether saddr != ${hwaddr} drop`,
      // Only IPv4 and ARP, without a VLAN tag.
      '@ll,96,16 != { 0x0800, 0x0806 } drop',
      ...dhcpRules(guest),
      `meta mark set meta mark | ${EGRESS_MARK}`,
      'ip saddr 0.0.0.0 ip daddr 255.255.255.255 udp dport 67 accept',
      ...ifAddressed(`arp saddr ip ${address} accept`, `ip saddr ${address} accept`),
      'drop',
    ]),
    ...chain(nameOf(guest, 'fwd'), 'filter hook forward priority -190', [
      `${to} ether type ip6 drop`,
      // A neighbour with a list cannot call, but its own chain may run after this one.
      ...ifAddressed(
        `${to} ${IS_UNMARKED} ip daddr ${address} tcp flags & (syn | ack) == syn update @${tcpCallers} { ip saddr . tcp dport }`,
        `${to} ${IS_UNMARKED} ip daddr ${address} meta l4proto udp update @${udpCallers} { ip saddr . udp sport . udp dport }`,
      ),
      ofOthers,
      'ether type arp accept',
      `tcp flags & (syn | ack) != syn ip daddr . tcp sport @${tcpCallers} update @${tcpCallers} { ip daddr . tcp sport } accept`,
      `ip daddr . udp dport . udp sport @${udpCallers} accept`,
      ...countingRules(guest),
      'drop',
    ]),
    ...chain(nameOf(guest, 'out'), 'filter hook output priority -190', [
      // Without router advertisements the guest does not try IPv6.
      `${to} ether type ip6 drop`,
      // A neighbour can claim the address by ARP.
      ...ifAddressed(`ip saddr != ${guest.subnet} ip daddr ${address} oifname != "${hostName}" drop`),
    ]),
  ];
}

/** Which TCP connections the gateway gets to judge. All others are refused at their first packet. */
function redirects({ allow, subnet }: EgressGuest): string[] {
  const { http, tcp } = GATEWAY_PORTS;
  const ofKind = (kind: EgressKind): EgressRule[] => allow.filter(({ name }) => egressKindOf(name) === kind);
  const namePorts = [...new Set(ofKind('name').map(({ port }) => port))];
  const instances = [...standInsOf(allow)].filter(([, name]) => egressKindOf(name) === 'instance');
  const isRemote = [subnet, ...NEVER_REACHED].map((closed) => `ip daddr != ${closed}`).join(' ');
  return [
    `tcp dport 53 redirect to :${tcp}`,
    ...instances.map(([standIn]) => `ip daddr ${standIn} meta l4proto tcp redirect to :${tcp}`),
    `ip daddr ${STAND_INS} tcp dport 80 redirect to :${http}`,
    `ip daddr ${STAND_INS} meta l4proto tcp redirect to :${tcp}`,
    ...ofKind('address').map(({ name, port }) => `${isRemote} ip daddr ${name} tcp dport ${port} redirect to :${tcp}`),
    ...namePorts.map((port) => `${isRemote} tcp dport ${port} redirect to :${port === 80 ? http : tcp}`),
  ];
}

function inetChains(guest: EgressGuest): string[] {
  if (guest.address === undefined) return [];
  const { dns, http, tcp } = GATEWAY_PORTS;
  const own = `${HAS_EGRESS_MARK} ip saddr ${guest.address}`;
  const toGateway = `meta l4proto . th dport { udp . ${dns}, tcp . ${http}, tcp . ${tcp} }`;
  return [
    ...chain(nameOf(guest, 'nat'), 'nat hook prerouting priority -110', [
      `${own} udp dport 53 dnat ip to ${routerOf(guest)}:${dns}`,
      ...redirects(guest).map((rule) => `${own} ${rule}`),
    ]),
    // After NAT, which does not redirect connections that are older than the list.
    ...chain(nameOf(guest, 'pre'), 'filter hook prerouting priority -90', [
      `${IS_UNMARKED} accept`,
      'meta nfproto != ipv4 accept',
      `ip saddr != ${guest.address} accept`,
      'ct state established ct direction reply accept',
      'ct state invalid drop',
      `meta l4proto udp ${RATE} drop`,
      `meta l4proto tcp ct state new ${RATE} drop`,
      `ct status dnat ${toGateway} fib daddr type local accept`,
      'udp dport 67 fib daddr . iif type { local, broadcast } accept',
      ...countingRules(guest),
      'meta l4proto tcp reject with tcp reset',
      'reject with icmpx type admin-prohibited',
    ]),
    ...chain(nameOf(guest, 'in'), 'filter hook input priority -20', [`meta nfproto ipv4 ${toGateway} ${IS_UNMARKED} drop`]),
  ];
}

const setLines = (guest: EgressGuest, line: (set: string, definition: string) => string): string[] =>
  FAMILIES.flatMap((family) =>
    Object.entries(SETS[family]).map(([part, definition]) => line(`${family} ${NFT_TABLE} ${nameOf(guest, part)}`, definition)),
  );

/** Leaves the sets, with their elements, and no chains. */
function resetLines(guest: EgressGuest): string[] {
  const named = (part: string): string => nameOf(guest, part);
  return [
    ...FAMILIES.flatMap((family) => dropChains(family, CHAINS[family].map(named))),
    ...setLines(guest, (set, definition) => `add set ${set} ${definition}`),
  ];
}

export function egressRuleset(guest: EgressGuest): Ruleset {
  const table = (family: string, chains: readonly string[]): string[] => [`table ${family} ${NFT_TABLE} {`, ...chains, '}'];
  const lines = [...resetLines(guest), ...table('bridge', bridgeChains(guest)), ...table('inet', inetChains(guest))];
  return { owner: ownerOf(guest), script: `${lines.join('\n')}\n` };
}

export function clearEgressRules(guest: EgressGuest): Promise<void> {
  const lines = [...resetLines(guest), ...setLines(guest, (set) => `delete set ${set}`)];
  return ownRules.remove([ownerOf(guest)], `${lines.join('\n')}\n`);
}

interface CountedElement {
  readonly val: string | { readonly concat: readonly [address: string, protocol: string | number, port: number] };
  readonly expires?: number;
  readonly counter?: { readonly packets: number };
}

/** Without /etc/protocols, nft lists numbers. */
const PROTOCOLS: Readonly<Record<string, 'tcp' | 'udp'>> = { tcp: 'tcp', udp: 'udp', 6: 'tcp', 17: 'udp' };

/** A set is missing while its guest starts or stops, and after a flush. */
const listSet = (set: readonly string[]): ReturnType<typeof listNft> =>
  listNft(set).catch((error: unknown) => {
    if (messageOf(error).includes('No such file or directory')) return [];
    throw error;
  });

/** The direct addresses that the guest has tried within the last hour. */
export async function refusedAddresses(guest: EgressGuest, nowMs: number): Promise<EgressEntry[]> {
  const sets = FAMILIES.flatMap((family) => Object.keys(REFUSAL_SETS).map((part) => ['set', family, NFT_TABLE, nameOf(guest, part)]));
  const listed = (await Promise.all(sets.map(listSet))).flat();
  const elements = listed.flatMap(({ set }) => (set as { readonly elem?: { readonly elem: CountedElement }[] } | undefined)?.elem ?? []);
  return elements.map(({ elem: { val, expires = 0, counter } }) => {
    const [destination, protocol, port] = typeof val === 'string' ? [val, '', 0] : val.concat;
    return {
      destination,
      protocol: PROTOCOLS[protocol] ?? 'other',
      port,
      reason: 'address',
      count: counter?.packets ?? 1,
      last_at: new Date(nowMs - (REFUSAL_SECONDS - expires) * 1_000).toISOString(),
    };
  });
}
