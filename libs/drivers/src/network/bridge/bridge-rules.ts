import { invalid } from '@incus/base/fault.js';
import { isTrue, isTrueOrEmpty, quote } from '@incus/api/values/go-text.js';
import { removalNote } from '@incus/api/values/removed-keys.js';
import { bridgeNetworkNameError, requireName } from '@incus/api/values/names.js';
import * as is from '@incus/api/values/value-checks.js';
import type { Check } from '@incus/api/values/value-checks.js';
import { overlapTest } from '@incus/base/range-overlap.js';
import { bgpPeerRule, checkBgpPeers } from '../config/bgp-peers.js';
import { parseCidr } from '../addresses/ip-address.js';
import { configurationText, externalInterfaces, parseRange, tunnelPort, type IpRange } from '../config/network-rules.js';
import { admin, byOwnRule, type Guard, guarded, type KeyRules, NEVER } from '@incus/api/values/key-rules.js';
import { naming } from '@incus/api/values/key-references.js';
import { badValue, unknownKey } from '@incus/api/values/key-remedies.js';

type Config = Readonly<Record<string, string>>;

const ACL_ACTIONS = ['allow', 'allow-stateless', 'drop', 'reject'] as const;

const addressOrMode = (check: Check): Check => is.optional((value) => (value === 'none' || value === 'auto' ? undefined : check(value)));

export const ZONES: Guard = byOwnRule('restricted.networks.zones');

/** The keys of a bridge, except those that contain a name of the user's choice. */
export const BRIDGE_RULES: KeyRules = {
  'bgp.ipv4.instances': admin(is.optional(is.isBool)),
  'bgp.ipv4.nexthop': admin(is.optional(is.isIpv4)),
  'bgp.ipv6.instances': admin(is.optional(is.isBool)),
  'bgp.ipv6.nexthop': admin(is.optional(is.isIpv6)),
  'bridge.driver': admin(is.optional(is.oneOf('native', 'openvswitch'))),
  'bridge.external_interfaces': guarded(NEVER, is.optional(externalInterfaces)),
  'bridge.hwaddr': admin(is.optional(is.isMac)),
  'bridge.mtu': admin(is.optional(is.isMtu)),
  'bridge.multicast_snooping': admin(is.optional(is.isBool)),
  'dns.domain': admin(is.oneLine),
  'dns.include_hosts': admin(is.optional(is.isBool)),
  'dns.mode': admin(is.optional(is.oneOf('dynamic', 'managed', 'none'))),
  'dns.nameservers': admin(is.optional(is.listOf(is.isIp))),
  'dns.search': admin(is.oneLine),
  'dns.zone.forward': guarded(ZONES, naming(is.oneLine, { kind: 'zone', list: true })),
  'dns.zone.reverse.ipv4': guarded(ZONES, naming(is.oneLine, { kind: 'zone' })),
  'dns.zone.reverse.ipv6': guarded(ZONES, naming(is.oneLine, { kind: 'zone' })),
  'ipv4.address': admin(addressOrMode(is.isIpv4Cidr)),
  'ipv4.dhcp': admin(is.optional(is.isBool)),
  'ipv4.dhcp.expiry': admin(is.oneLine),
  'ipv4.dhcp.gateway': admin(is.optional((value) => (value === 'none' ? undefined : is.isIpv4(value)))),
  'ipv4.dhcp.ranges': admin(is.optional(is.listOf(is.isIpv4Range))),
  'ipv4.dhcp.routes': admin(is.optional(is.isDhcpRouteList)),
  'ipv4.firewall': admin(is.optional(is.isBool)),
  'ipv4.nat': admin(is.optional(is.isBool)),
  'ipv4.nat.address': admin(is.optional(is.isIpv4)),
  'ipv4.nat.inbound': admin(is.optional(is.listOf(is.isIpv4Network))),
  'ipv4.nat.order': admin(is.optional(is.oneOf('before', 'after'))),
  'ipv4.ovn.ranges': admin(is.optional(is.listOf(is.isIpv4Range))),
  'ipv4.routes': admin(is.optional(is.listOf(is.isIpv4Network))),
  'ipv4.routing': admin(is.optional(is.isBool)),
  'ipv6.address': admin(addressOrMode(is.isIpv6Cidr)),
  'ipv6.dhcp': admin(is.optional(is.isBool)),
  'ipv6.dhcp.expiry': admin(is.oneLine),
  'ipv6.dhcp.ranges': admin(is.optional(is.listOf(is.isIpv6Range))),
  'ipv6.dhcp.stateful': admin(is.optional(is.isBool)),
  'ipv6.firewall': admin(is.optional(is.isBool)),
  'ipv6.nat': admin(is.optional(is.isBool)),
  'ipv6.nat.address': admin(is.optional(is.isIpv6)),
  'ipv6.nat.inbound': admin(is.optional(is.listOf(is.isIpv6Network))),
  'ipv6.nat.order': admin(is.optional(is.oneOf('before', 'after'))),
  'ipv6.ovn.ranges': admin(is.optional(is.listOf(is.isIpv6Range))),
  'ipv6.ra': admin(is.optional(is.isBool)),
  'ipv6.routes': admin(is.optional(is.listOf(is.isIpv6Network))),
  'ipv6.routing': admin(is.optional(is.isBool)),
  'raw.dnsmasq': admin(configurationText, 'free-form'),
  'security.acls': admin(naming(is.anything, { kind: 'acl', list: true })),
  'security.acls.default.egress.action': admin(is.optional(is.oneOf(...ACL_ACTIONS))),
  'security.acls.default.egress.logged': admin(is.optional(is.isBool)),
  'security.acls.default.ingress.action': admin(is.optional(is.oneOf(...ACL_ACTIONS))),
  'security.acls.default.ingress.logged': admin(is.optional(is.isBool)),
};

/** `tunnel.NAME.<key>`. A tunnel sends to any address from the host. */
export const TUNNEL_RULES: KeyRules = {
  group: guarded(NEVER, is.optional(is.isIp)),
  id: guarded(NEVER, is.optional(is.isInt64)),
  interface: guarded(NEVER, is.isInterfaceName),
  local: guarded(NEVER, is.optional(is.isIp)),
  port: guarded(NEVER, tunnelPort),
  protocol: guarded(NEVER, is.optional(is.oneOf('gre', 'vxlan'))),
  remote: guarded(NEVER, is.optional(is.isIp)),
  ttl: guarded(NEVER, is.optional(is.isUint8)),
};

function own<T>(table: Readonly<Record<string, T>>, key: string): T | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}

function ruleOf(network: string, key: string): Check | undefined {
  const parts = key.split('.');
  if (key.startsWith('tunnel.')) {
    if (parts.length !== 3) throw invalid(`Invalid network configuration key: ${key}`);
    const name = parts[1] ?? '';
    // The tunnel's interface is named <network>-<name>, which must fit in 15 bytes.
    if (is.byteLength(network) + is.byteLength(name) > 14) {
      throw invalid(`Network name too long for tunnel interface: ${network}-${name}`);
    }
    return is.isInterfaceName(`${network}-${name}`) === undefined ? own(TUNNEL_RULES, parts[2] ?? '') : undefined;
  }
  if (key.startsWith('bgp.peers.')) return bgpPeerRule(key);
  if (key.startsWith('user.')) return is.anything;
  return own(BRIDGE_RULES, key);
}

/** Addresses reserved for downstream networks must not be handed out by DHCP too. */
function checkOvnRanges(config: Config, family: 4 | 6): void {
  const [ovnKey, dhcpKey] = [`ipv${family}.ovn.ranges`, `ipv${family}.dhcp.ranges`];
  const ovn = config[ovnKey] ?? '';
  if (ovn === '' || !isTrueOrEmpty(config[`ipv${family}.dhcp`])) return;
  const subnet = parseCidr(config[`ipv${family}.address`] ?? '');
  // Without stateful DHCPv6 clients choose their own addresses and ranges mean nothing.
  const stateful = family === 4 || isTrue(config['ipv6.dhcp.stateful']);
  const dhcp = config[dhcpKey] ?? '';
  if (subnet !== undefined && stateful && dhcp === '') {
    const mode = family === 4 ? 'DHCPv4' : 'stateful DHCPv6';
    throw invalid(`"${ovnKey}" must be used in conjunction with non-overlapping "${dhcpKey}" when ${mode} is enabled`);
  }
  const ranges = (key: string, list: string): IpRange[] =>
    list.split(',').map((item) => {
      const range = parseRange(item.trim(), subnet);
      if (typeof range === 'string') throw invalid(`Failed parsing ${key}: ${range}`);
      return range;
    });
  const reserved = ranges(ovnKey, ovn);
  if (!stateful || dhcp === '') return;
  const isLeased = overlapTest(ranges(dhcpKey, dhcp).map(({ start, end }) => ({ first: start, last: end })));
  const index = reserved.findIndex(({ start, end }) => isLeased({ first: start, last: end }));
  if (index < 0) return;
  throw invalid(`The range specified in "${ovnKey}" (${quote(ovn.split(',')[index]?.trim() ?? '')}) cannot overlap with "${dhcpKey}"`);
}

/** A bridge's name is also the name of its interface. @throws Fault `invalid` with Incus' message. */
export const checkNetworkName = (name: string): void => requireName(bridgeNetworkNameError, name);

/** Checks a whole configuration. @throws Fault `invalid` naming the key. */
export function checkBridgeConfig(network: string, config: Config): void {
  for (const [key, value] of Object.entries(config)) {
    const rule = ruleOf(network, key);
    if (rule === undefined)
      throw invalid(
        `Invalid option for network ${quote(network)} option ${quote(key)}${removalNote('network', key)}`,
        unknownKey(key, Object.keys(BRIDGE_RULES)),
      );
    const complaint = rule(value);
    if (complaint !== undefined) {
      throw invalid(`Invalid value for network ${quote(network)} option ${quote(key)}: ${complaint}`, badValue(key, complaint));
    }
  }
  if ((config['bridge.hwaddr'] ?? '') !== '' && !canShareMac(config)) {
    throw invalid('Cannot use static "bridge.hwaddr" MAC address when bridge has no IP addresses and has external interfaces set');
  }
  checkBgpPeers(config);
  checkOvnRanges(config, 4);
  checkOvnRanges(config, 6);
}

/**
 * Whether every member may give the bridge the same MAC address. It may not if the bridge has external interfaces and no address, because
 * it then joins the members to one segment.
 */
export function canShareMac(config: Config): boolean {
  const external = (config['bridge.external_interfaces'] ?? '') !== '';
  return !(external && config['ipv4.address'] === 'none' && config['ipv6.address'] === 'none');
}
