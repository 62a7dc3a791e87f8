import { listItems } from '@incus/api/values/go-text.js';
import { aclLines, aclPolicy, type AclPolicy } from './acl-rules.js';
import { type ForwardLines, forwardLines } from './forward-rules.js';
import { formatCidr, formatIp } from '../addresses/ip-address.js';
import {
  type BridgeSettings,
  bridgeSettings,
  type FamilySettings,
  gatewayText,
  isLinkLocal,
  usesDnsmasq,
} from '../config/bridge-settings.js';
import type { NetworkSpec } from '../driver.js';
import { TO_EGRESS_GATEWAY } from '../config/egress-spec.js';

/** Shared by every network of the host, and with Incus: only ever touch chains by their full name. */
export const NFT_TABLE = 'incus';

/** The set of managed bridges that have an address, named as in Incus. Traffic between them is routed without NAT. */
export const BRIDGES = 'bridges';

const membership = (verb: 'add' | 'delete', name: string): string => `${verb} element inet ${NFT_TABLE} ${BRIDGES} { "${name}" }`;

/** The chains of a network, including those of ACLs and forwards. A chain comes after the chains that jump to it. */
const CHAINS = ['fwd', 'pstrt', 'in', 'out', 'aclin', 'aclout', 'aclfwd', 'acl', 'fwdprert', 'fwdout', 'fwdpstrt'] as const;

/**
 * Statements that make sure chains are gone, whether they exist or not: declaring a chain is a no-op when it is
 * there, so declare-flush-delete needs no look at the ruleset first, and the whole script stays one transaction.
 */
export function dropChains(family: 'inet' | 'bridge', names: readonly string[]): string[] {
  const at = `${family} ${NFT_TABLE}`;
  return [
    `add table ${at}`,
    ...names.flatMap((name) => [`add chain ${at} ${name}`, `flush chain ${at} ${name}`]),
    ...names.map((name) => `delete chain ${at} ${name}`),
  ];
}

/** @param hook Undefined for a chain that is only reached by jumps. */
export function chain(name: string, hook: string | undefined, rules: readonly string[]): string[] {
  const type = hook === undefined ? [] : [`    type ${hook}; policy accept;`];
  return [`  chain ${name} {`, ...type, ...rules.map((rule) => `    ${rule}`), '  }'];
}

function natRules(word: 'ip' | 'ip6', family: FamilySettings | undefined): string[] {
  if (family === undefined || family.nat === 'off') return [];
  const subnet = formatCidr(family.subnet);
  const target = family.nat === 'masquerade' ? 'masquerade' : `snat ${word} to ${formatIp(family.nat)}`;
  return [`${word} saddr ${subnet} oifname @${BRIDGES} accept`, `${word} saddr ${subnet} ${word} daddr != ${subnet} ${target}`];
}

/** NAT alone hides nothing from a neighbour who routes the subnet to the host. Forwards and proxies translate the destination. */
function inboundRules(name: string, word: 'ip' | 'ip6', family: FamilySettings | undefined): string[] {
  if (family?.firewall !== true || family.nat === 'off' || !family.routing) return [];
  const arriving = `oifname "${name}" iifname != @${BRIDGES} ${word} daddr ${formatCidr(family.subnet)}`;
  return [
    ...family.inbound.map((source) => `${arriving} ${word} saddr ${source} accept`),
    `${arriving} ct status dnat accept`,
    `${arriving} ct state { new, invalid, untracked } drop`,
  ];
}

function forwardRules(name: string, word: 'ip' | 'ip6', family: FamilySettings | undefined): string[] {
  if (family?.firewall !== true) return [];
  const verdict = family.routing ? 'accept' : 'reject';
  const version = word === 'ip' ? 4 : 6;
  return ['oifname', 'iifname'].map((side) => `${word} version ${version} ${side} "${name}" ${verdict}`);
}

/** What the bridge's own services need: DNS always, then DHCP and the ICMP without which addressing breaks. */
function serviceRules(name: string, direction: 'in' | 'out', settings: BridgeSettings): string[] {
  const [side, port] = direction === 'in' ? (['iifname', 'dport'] as const) : (['oifname', 'sport'] as const);
  const rules = [`${side} "${name}" tcp ${port} 53 accept`, `${side} "${name}" udp ${port} 53 accept`];
  const { ipv4, ipv6 } = settings;
  if (ipv4?.firewall === true && ipv4.dhcp) {
    rules.push(`${side} "${name}" icmp type {3, 11, 12} accept`, `${side} "${name}" udp ${port} 67 accept`);
  }
  if (ipv6?.firewall === true && ipv6.dhcp) {
    const types = direction === 'in' ? '1, 2, 3, 4, 133, 135, 136, 143' : '1, 2, 3, 4, 128, 134, 135, 136, 143';
    rules.push(`${side} "${name}" icmpv6 type {${types}} accept`, `${side} "${name}" udp ${port} 547 accept`);
  }
  return rules;
}

/** dnsmasq answers whatever reaches its address. Only the bridge and the host itself may ask it. */
function outsiderRules(name: string, settings: BridgeSettings): string[] {
  if (!usesDnsmasq(settings)) return [];
  return (['ip', 'ip6'] as const).flatMap((word) => {
    const family = word === 'ip' ? settings.ipv4 : settings.ipv6;
    // No route leads to a link-local address, and other interfaces may have the same one.
    if (family?.firewall !== true || isLinkLocal(family)) return [];
    const outside = `iifname != "${name}" iifname != "lo" ${word} daddr ${gatewayText(family)}`;
    return ['tcp', 'udp'].map((protocol) => `${outside} ${protocol} dport 53 drop`);
  });
}

/**
 * ACLs filter between the bridge and the host. Whatever their rules, instances get DHCP and DNS from the bridge, and dnsmasq may probe an
 * address before it leases it.
 */
function accessRules(name: string, policy: AclPolicy, exempt: readonly string[]): string[] {
  const lines = [...policy.rules, ...policy.defaults].flatMap((rule) => aclLines(rule, name));
  const jump = (side: string): string => `${side} "${name}" jump acl.${name}`;
  const service = (side: string, port: string, icmpv6: string): string[] => [
    `${side} "${name}" udp ${port} { 67, 547 } accept`,
    `${side} "${name}" icmp type { 3, 11, 12 } accept`,
    `${side} "${name}" icmpv6 type { ${icmpv6} } accept`,
  ];
  const dns = ['tcp', 'udp'].map((protocol) => `iifname "${name}" ${protocol} dport 53 accept`);
  return [
    ...chain(`acl.${name}`, undefined, ['ct state established,related accept', ...exempt, ...lines]),
    ...chain(`aclin.${name}`, 'filter hook input priority filter', [
      ...dns,
      // The gateway applies the ACLs to the real destination.
      `${TO_EGRESS_GATEWAY} accept`,
      ...service('iifname', 'dport', '1, 2, 3, 4, 133, 135, 136, 143'),
      jump('iifname'),
    ]),
    ...chain(`aclout.${name}`, 'filter hook output priority filter', [
      ...service('oifname', 'sport', '1, 2, 3, 4, 128, 134, 135, 136, 143'),
      jump('oifname'),
    ]),
    ...chain(`aclfwd.${name}`, 'filter hook forward priority filter', [jump('iifname'), jump('oifname')]),
  ];
}

/** Forwards also apply to traffic from the host itself and from the target. */
function forwardRulesets(name: string, { dnat, snat }: ForwardLines): string[] {
  if (dnat.length === 0) return [];
  return [
    ...chain(`fwdprert.${name}`, 'nat hook prerouting priority -100', dnat),
    ...chain(`fwdout.${name}`, 'nat hook output priority -100', dnat),
    // Before the NAT of the whole network.
    ...chain(`fwdpstrt.${name}`, 'nat hook postrouting priority 99', snat),
  ];
}

/**
 * Rebuilds all chains of the network in one transaction, so that no packet meets half a ruleset.
 * @param more.policy The network's ACLs, if it has any.
 * @param more.exempt Rules that come before them.
 */
export function networkRuleset(
  name: string,
  settings: BridgeSettings,
  more: { readonly policy?: AclPolicy | undefined; readonly exempt?: readonly string[]; readonly forwards?: ForwardLines } = {},
): string {
  const { ipv4, ipv6 } = settings;
  const lines = clearLines(name);
  if (ipv4 !== undefined || ipv6 !== undefined) lines.push(membership('add', name));
  const nat = [...natRules('ip', ipv4), ...natRules('ip6', ipv6)];
  const access = more.policy === undefined ? [] : accessRules(name, more.policy, more.exempt ?? []);
  const body = [...access, ...forwardRulesets(name, more.forwards ?? { dnat: [], snat: [] })];
  if (nat.length > 0) body.push(...chain(`pstrt.${name}`, 'nat hook postrouting priority 100', nat));
  if (ipv4?.firewall === true || ipv6?.firewall === true) {
    const inbound = [...inboundRules(name, 'ip', ipv4), ...inboundRules(name, 'ip6', ipv6)];
    const forward = [...inbound, ...forwardRules(name, 'ip', ipv4), ...forwardRules(name, 'ip6', ipv6)];
    body.push(...chain(`fwd.${name}`, 'filter hook forward priority 0', forward));
    const input = [...serviceRules(name, 'in', settings), ...outsiderRules(name, settings)];
    body.push(...chain(`in.${name}`, 'filter hook input priority 0', input));
    body.push(...chain(`out.${name}`, 'filter hook output priority 0', serviceRules(name, 'out', settings)));
  }
  if (body.length > 0) lines.push(`table inet ${NFT_TABLE} {`, body.join('\n'), '}');
  return `${lines.join('\n')}\n`;
}

/** The ruleset of a network, with its ACLs and forwards. @throws Fault `invalid` for rules that a bridge does not support */
export function rulesetOf(network: NetworkSpec): string {
  const { name, config, forwards = [] } = network;
  return networkRuleset(name, bridgeSettings(name, config), { policy: policyOf(network), forwards: forwardLines(config, forwards) });
}

/** Undefined for a network without ACLs. */
export const policyOf = ({ name, config, acls = [] }: NetworkSpec): AclPolicy | undefined =>
  listItems(config['security.acls']).length === 0 ? undefined : aclPolicy(name, acls, config);

/** Removes all chains of a network. The table stays, as in Incus, because other networks may use it. */
export const networkClearRuleset = (name: string): string => `${clearLines(name).join('\n')}\n`;

const clearLines = (name: string): string[] => [
  ...dropChains(
    'inet',
    CHAINS.map((prefix) => `${prefix}.${name}`),
  ),
  `add set inet ${NFT_TABLE} ${BRIDGES} { type ifname; }`,
  // Deleting an element that is not there would fail.
  membership('add', name),
  membership('delete', name),
];
