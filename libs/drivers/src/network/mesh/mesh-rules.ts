import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { byOwnRule, guarded, type KeyRules, NEVER, ruleIn, safe } from '@incus/api/values/key-rules.js';
import type { KeyTexts } from '@incus/api/values/key-text.js';
import { entryCount } from '@incus/api/values/list-limits.js';
import * as is from '@incus/api/values/value-checks.js';
import { badValue, unknownKey } from '@incus/api/values/key-remedies.js';
import { parseCidr } from '../addresses/ip-address.js';
import { BRIDGE_RULES, checkNetworkName } from '../bridge/bridge-rules.js';
import { BRIDGE_TEXTS } from '../bridge/bridge-texts.js';
import { BGP_PEER_RULES, BGP_PEER_TEXTS, checkBgpPeers } from '../config/bgp-peers.js';
import { keysBelow } from '../network-type.js';
import { WIREGUARD_PORT } from './wireguard-plan.js';

type Config = Readonly<Record<string, string>>;

export const SUBNETS_KEY = 'restricted.networks.mesh.subnets';
export const VXLAN_PORT = 4789;

const ofFamilies = (...keys: string[]): string[] => keys.flatMap((key) => [`ipv4.${key}`, `ipv6.${key}`]);

/** Keys of bridges with the same meaning here. Unlike a bridge, a mesh network may belong to a tenant. */
const ofBridge = (keys: readonly string[], ruleOf: (rule: KeyRules[string]) => KeyRules[string]): KeyRules =>
  Object.fromEntries(Object.entries(BRIDGE_RULES).flatMap(([key, rule]) => (keys.includes(key) ? [[key, ruleOf(rule)]] : [])));

const forAdministrators = (rule: KeyRules[string]): KeyRules[string] => guarded(NEVER, rule, rule.secrecy);

/** These values become arguments and files of dnsmasq. */
const domain: is.Check = (value) =>
  value.length <= 200 && /^[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*$/i.test(value) ? undefined : `Invalid DNS domain ${quote(value)}`;
const leaseTime: is.Check = (value) =>
  /^(\d{1,7}[smhdw]?|infinite)$/.test(value) ? undefined : `Invalid lease time ${quote(value)}. Use a value such as 45m, 1h or infinite`;

export const MESH_RULES: KeyRules = {
  ...ofBridge(ofFamilies('address'), (rule) => guarded(byOwnRule(SUBNETS_KEY), rule)),
  ...ofBridge(['dns.zone.forward', 'dns.zone.reverse.ipv4', 'dns.zone.reverse.ipv6'], (rule) => rule),
  ...ofBridge([...ofFamilies('dhcp', 'dhcp.ranges', 'nat', 'routing'), 'ipv4.dhcp.gateway', 'ipv4.dhcp.routes'], safe),
  ...ofBridge(['bridge.mtu', 'dns.nameservers', 'ipv6.dhcp.stateful', 'ipv6.ra'], safe),
  ...ofBridge(
    Object.keys(BRIDGE_RULES).filter((key) => key.startsWith('security.acls')),
    safe,
  ),
  ...ofBridge(['bgp.ipv4.nexthop', 'bgp.ipv6.nexthop', 'dns.include_hosts', 'raw.dnsmasq'], forAdministrators),
  ...keysBelow('bgp.peers', Object.fromEntries(Object.entries(BGP_PEER_RULES).map(([key, rule]) => [key, forAdministrators(rule)]))),
  'dns.domain': safe(is.optional(domain)),
  'dns.mode': safe(is.optional(is.oneOf('managed', 'none'))),
  'dns.search': safe(is.optional(is.listOf(domain))),
  'ipv4.dhcp.expiry': safe(is.optional(leaseTime)),
  'ipv6.dhcp.expiry': safe(is.optional(leaseTime)),
  'mesh.encrypted': safe(is.optional(is.isBool)),
  'mesh.encryption.port': guarded(NEVER, is.optional(is.inRange(1, 65535))),
  'mesh.floating': safe(is.optional(is.isBool)),
  'mesh.port': guarded(NEVER, is.optional(is.inRange(1, 65535))),
};

const OWN_TEXTS: KeyTexts = {
  'bridge.mtu': [
    'MTU, in bytes.',
    "the smallest MTU of the members' cluster interfaces, less 50, or 70 over IPv6; about 80 less with `mesh.encrypted`",
  ],
  'dns.include_hosts': ['DNS also has the names in `/etc/hosts` of the host.', '`true` in the default project, otherwise `false`'],
  'dns.mode': ['`managed`: instances are known by their names; `none`: no DNS names.', '`managed`'],
  'ipv4.dhcp.ranges': [
    'IPv4 addresses that NICs without `ipv4.address` get, as at most 16 ranges `FIRST-LAST`, separated by commas.',
    'all',
  ],
  'ipv6.dhcp.ranges': ['The same for IPv6, with `ipv6.dhcp.stateful`.', 'all'],
  'mesh.encrypted': [
    'Encrypts the tunnels with WireGuard. Only `false` turns that off.',
    '`true`, but `false` for a network from before 0.6.0',
  ],
  'mesh.encryption.port': ['UDP port of WireGuard, with `mesh.encrypted`.', `\`${WIREGUARD_PORT}\``],
  'mesh.floating': [
    'One member holds each [listen address](../networks/floating-addresses.md) on the LAN, or announces it by BGP.',
    '`true`',
  ],
  'mesh.port': ['UDP port of the VXLAN tunnels.', `\`${VXLAN_PORT}\``],
};

const TEXTS: KeyTexts = { ...BRIDGE_TEXTS, ...keysBelow('bgp.peers', BGP_PEER_TEXTS), ...OWN_TEXTS };

export const MESH_TEXTS: KeyTexts = Object.fromEntries(Object.keys(MESH_RULES).map((key) => [key, TEXTS[key]]));

/** The gateway, one member and one NIC need an address each. */
const PREFIX_MAX = { 4: 29, 6: 120 } as const;

/** @throws Fault `invalid` naming the key */
export function checkMeshConfig(network: string, config: Config): void {
  checkNetworkName(network);
  for (const [key, value] of Object.entries(config)) {
    if (key.startsWith('user.')) continue;
    const rule = ruleIn(MESH_RULES, key);
    if (rule === undefined)
      throw invalid(`Invalid option for network ${quote(network)} option ${quote(key)}`, unknownKey(key, Object.keys(MESH_RULES)));
    const complaint = rule(value) ?? allocationError(key, value);
    if (complaint !== undefined)
      throw invalid(`Invalid value for network ${quote(network)} option ${quote(key)}: ${complaint}`, badValue(key, complaint));
  }
  checkBgpPeers(config);
}

/** Each allocation reads all of them within its transaction. */
const RANGES_MAX = 16;

function allocationError(key: string, value: string): string | undefined {
  if (ofFamilies('address').includes(key)) return subnetError(value);
  const hasTooMany = ofFamilies('dhcp.ranges').includes(key) && entryCount(value) > RANGES_MAX;
  return hasTooMany ? `A mesh network can have at most ${RANGES_MAX} ranges` : undefined;
}

function subnetError(text: string): string | undefined {
  const subnet = parseCidr(text);
  if (subnet === undefined) return undefined;
  if (/^fe[89ab][\da-f]:/i.test(text)) return 'A mesh network cannot have a link-local subnet';
  const most = PREFIX_MAX[subnet.address.family];
  return subnet.prefix > most ? `Each member needs an address of its own in the subnet. Use a prefix of at most /${most}` : undefined;
}
