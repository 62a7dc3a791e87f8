import type { KeyTexts } from '@incus/api/values/key-text.js';
import { BRIDGE_TEXTS } from '../bridge/bridge-texts.js';

const SHARED = [
  'bridge.external_interfaces',
  'dns.nameservers',
  'dns.search',
  'dns.zone.forward',
  'dns.zone.reverse.ipv4',
  'dns.zone.reverse.ipv6',
  'security.acls',
  'security.acls.default.egress.action',
  'security.acls.default.egress.logged',
  'security.acls.default.ingress.action',
  'security.acls.default.ingress.logged',
  'ipv4.dhcp.expiry',
  'ipv4.dhcp.ranges',
  'ipv4.dhcp.routes',
  'ipv6.dhcp.stateful',
  'ipv6.ra',
] as const;

const family = (version: 4 | 6): KeyTexts => {
  const ip = `IPv${version}`;
  const key = (name: string): string => `ipv${version}.${name}`;
  return {
    [key('address')]: [
      `${ip} address of the router with its subnet; \`auto\` picks a free one, \`none\` switches ${ip} off.`,
      'auto for a new network',
    ],
    [key('dhcp')]: [`Gives instances ${ip} settings by DHCP.`, '`true`'],
    [key('l3only')]: [`Gives each instance an ${ip} subnet of its own, so that all traffic passes the router.`, '`false`'],
    [key('nat')]: [`Lets instances reach other networks with the ${ip} address of the router.`, 'false; true where the address was picked'],
    [key('nat.address')]: ['Address that NAT uses. The uplink must have `ovn.ingress_mode=routed`.', 'that of the router'],
    [`volatile.network.ipv${version}.address`]: undefined,
  };
};

/** The description and default of each key of an OVN network. Undefined for keys that are internal or not implemented. */
export const OVN_TEXTS: KeyTexts = {
  ...Object.fromEntries(SHARED.map((key) => [key, BRIDGE_TEXTS[key]])),
  ...family(4),
  ...family(6),
  'bridge.hwaddr': ['MAC address of the router.', 'chosen by the server'],
  'bridge.multicast_relay': ['The router relays multicast between the network and others.', '`false`'],
  'bridge.multicast_snooping': ['Sends multicast only to instances that have joined its group.', '`false`'],
  'ipv4.dhcp.gateway': ['Gateway that DHCP announces, or `none`.', 'the router'],
  'bridge.mtu': ['MTU, in bytes.', 'what fits through a tunnel between members'],
  'dns.domain': ['Domain of the names of instances.', '`incus`'],
  'dns.mode': ['`managed`: instances are known by their names; `none`: no DNS names.', '`managed`'],
  network: ['Uplink network, of type `bridge` or `physical`; `none` for an isolated network.', 'the only allowed uplink'],
};
