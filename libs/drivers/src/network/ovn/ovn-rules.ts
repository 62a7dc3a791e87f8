import { invalid } from '@incus/base/fault.js';
import { isFalseOrEmpty, isTrue, isTrueOrEmpty, quote } from '@incus/api/values/go-text.js';
import * as is from '@incus/api/values/value-checks.js';
import type { Check } from '@incus/api/values/value-checks.js';
import { formatIp, sameIp } from '../addresses/ip-address.js';
import { externalInterfaces } from '../config/network-rules.js';
import { TUNNEL_RULES, ZONES } from '../bridge/bridge-rules.js';
import { probeAddress, subnetsOf } from './ovn-addresses.js';
import { tunnelNames } from '../config/tunnels.js';
import { tunnelInterface } from './ovn-tunnels.js';
import { durationSeconds } from '@incus/api/values/durations.js';
import { byOwnRule, guarded, type KeyRules, NEVER, safe } from '@incus/api/values/key-rules.js';
import { naming } from '@incus/api/values/key-references.js';
import { badValue, unknownKey } from '@incus/api/values/key-remedies.js';

type Config = Readonly<Record<string, string>>;

const ACL_ACTIONS = ['allow', 'allow-stateless', 'drop', 'reject'] as const;

const addressOrMode = (check: Check): Check => is.optional((value) => (value === 'none' || value === 'auto' ? undefined : check(value)));

const duration: Check = (value) => (durationSeconds(value) === undefined ? `time: invalid duration ${quote(value)}` : undefined);

/** The keys of an OVN network, except those that contain a name of the user's choice. */
export const OVN_RULES: KeyRules = {
  'bridge.external_interfaces': guarded(NEVER, is.optional(externalInterfaces)),
  // The router has this address on the uplink too.
  'bridge.hwaddr': guarded(NEVER, is.optional(is.isMac)),
  'bridge.mtu': safe(is.optional(is.isMtu)),
  'bridge.multicast_relay': safe(is.optional(is.isBool)),
  'bridge.multicast_snooping': safe(is.optional(is.isBool)),
  'dns.domain': safe(is.oneLine),
  'dns.mode': safe(is.optional(is.oneOf('managed', 'none'))),
  'dns.nameservers': safe(is.optional(is.listOf(is.isIp))),
  'dns.search': safe(is.oneLine),
  'dns.zone.forward': guarded(ZONES, naming(is.oneLine, { kind: 'zone', list: true })),
  'dns.zone.reverse.ipv4': guarded(ZONES, naming(is.oneLine, { kind: 'zone' })),
  'dns.zone.reverse.ipv6': guarded(ZONES, naming(is.oneLine, { kind: 'zone' })),
  'ipv4.address': safe(addressOrMode(is.isIpv4Cidr)),
  'ipv4.dhcp': safe(is.optional(is.isBool)),
  'ipv4.dhcp.expiry': safe(is.optional(duration)),
  'ipv4.dhcp.gateway': safe(is.optional((value) => (value === 'none' ? undefined : is.isIpv4(value)))),
  'ipv4.dhcp.ranges': safe(is.optional(is.listOf(is.isIpv4Range))),
  'ipv4.dhcp.routes': safe(is.optional(is.isDhcpRouteList)),
  'ipv4.l3only': safe(is.optional(is.isBool)),
  'ipv4.nat': safe(is.optional(is.isBool)),
  'ipv4.nat.address': guarded(byOwnRule('restricted.networks.subnets'), is.optional(is.isIpv4)),
  'ipv6.address': safe(addressOrMode(is.isIpv6Cidr)),
  'ipv6.dhcp': safe(is.optional(is.isBool)),
  'ipv6.dhcp.stateful': safe(is.optional(is.isBool)),
  'ipv6.l3only': safe(is.optional(is.isBool)),
  'ipv6.nat': safe(is.optional(is.isBool)),
  'ipv6.nat.address': guarded(byOwnRule('restricted.networks.subnets'), is.optional(is.isIpv6)),
  'ipv6.ra': safe(is.optional(is.isBool)),
  network: guarded(byOwnRule('restricted.networks.uplinks'), naming(is.oneLine, { kind: 'network' })),
  'security.acls': safe(naming(is.anything, { kind: 'acl', list: true })),
  'security.acls.default.egress.action': safe(is.optional(is.oneOf(...ACL_ACTIONS))),
  'security.acls.default.egress.logged': safe(is.optional(is.isBool)),
  'security.acls.default.ingress.action': safe(is.optional(is.oneOf(...ACL_ACTIONS))),
  'security.acls.default.ingress.logged': safe(is.optional(is.isBool)),
  'volatile.network.ipv4.address': guarded(NEVER, is.optional(is.isIpv4)),
  'volatile.network.ipv6.address': guarded(NEVER, is.optional(is.isIpv6)),
};

/** Options of `tunnel.NAME.*`. One with several remote ends has an interface for each. */
export const OVN_TUNNEL_RULES: KeyRules = { ...TUNNEL_RULES, remote: guarded(NEVER, is.optional(is.listOf(is.isIp))) };

function ruleOf(key: string): Check | undefined {
  if (key.startsWith('user.')) return is.anything;
  if (key.startsWith('tunnel.')) {
    const [, , option = '', ...more] = key.split('.');
    return more.length === 0 && Object.hasOwn(OVN_TUNNEL_RULES, option) ? OVN_TUNNEL_RULES[option] : undefined;
  }
  return Object.hasOwn(OVN_RULES, key) ? OVN_RULES[key] : undefined;
}

/**
 * Checks a configuration by itself. The daemon checks it against the uplink.
 * @throws Fault `invalid` naming the key, or `not-implemented`.
 */
export function checkOvnConfig(network: string, config: Config): void {
  for (const [key, value] of Object.entries(config)) {
    const rule = ruleOf(key);
    if (rule === undefined)
      throw invalid(`Invalid option for network ${quote(network)} option ${quote(key)}`, unknownKey(key, Object.keys(OVN_RULES)));
    const complaint = rule(value);
    if (complaint !== undefined)
      throw invalid(`Invalid value for network ${quote(network)} option ${quote(key)}: ${complaint}`, badValue(key, complaint));
  }
  for (const subnet of subnetsOf(config)) {
    const probe = probeAddress(subnet);
    if (subnet.family === 4 && sameIp(subnet.gateway.address, probe))
      throw invalid(`'ipv4.address' cannot be set to ${formatIp(probe)} because it is reserved for OVN load-balancer health checks`);
    if (subnet.family === 6 && subnet.gateway.prefix > 64) throw invalid('IPv6 subnet must be at least a /64');
  }
  if (isTrue(config['ipv6.l3only']) && isTrueOrEmpty(config['ipv6.dhcp']) && isFalseOrEmpty(config['ipv6.dhcp.stateful']))
    throw invalid('The ipv6.dhcp.stateful setting must be enabled when using ipv6.l3only mode with ipv6.dhcp enabled');
  const isBare = (['ipv4.address', 'ipv6.address'] as const).every((key) => config[key] === 'none');
  if (isBare && config['network'] !== 'none') throw invalid('IPv4 or IPv6 subnets must be specified on a non-isolated OVN network');
  for (const name of tunnelNames(config))
    if (is.isInterfaceName(tunnelInterface(network, name, 10)) !== undefined)
      throw invalid(`Network name too long for tunnel interface: ${network}-${name}-xx`);
}
