import type { KeyTexts } from '@incus/api/values/key-text.js';

const family = (version: 4 | 6): KeyTexts => {
  const ip = `IPv${version}`;
  const key = (name: string): string => `ipv${version}.${name}`;
  return {
    [key('address')]: [
      `${ip} address of the bridge with its subnet; \`auto\` picks a free one, \`none\` switches ${ip} off.`,
      'auto for a new network',
    ],
    [key('dhcp')]: [`Gives instances ${ip} addresses by DHCP.`, '`true`'],
    [key('dhcp.expiry')]: ['Lifetime of a DHCP lease.', '`1h`'],
    [key('dhcp.ranges')]: [`${ip} addresses that DHCP may lease, as \`FIRST-LAST\`, separated by commas.`, 'all'],
    [key('firewall')]: [
      `Adds the firewall rules that the network needs for ${ip}, and keeps other networks from using its DNS server.`,
      '`true`',
    ],
    [key('nat')]: [`Lets instances reach other networks with the ${ip} address of the host.`, 'false; true where the address was picked'],
    [key('nat.inbound')]: [
      'With NAT: subnets outside the host that may connect to the addresses of instances, separated by commas.',
      'none',
    ],
    [key('nat.address')]: ['Address of the host that NAT uses.', 'that of the outgoing interface'],
    // Has no effect: the NAT rules are in chains of their own.
    [key('nat.order')]: undefined,
    [key('ovn.ranges')]: [`${ip} addresses that are reserved for OVN networks, and that DHCP does not lease.`],
    [key('routes')]: [`Further ${ip} networks that the host routes to the bridge.`],
    [key('routing')]: [`Routes ${ip} packets between the bridge and other networks.`, '`true`'],
  };
};

/** The description and default of each key of a bridge. Undefined for keys that are not implemented. */
export const BRIDGE_TEXTS: KeyTexts = {
  'bgp.ipv4.instances': ['BGP announces the IPv4 address of each running instance.', '`false`'],
  'bgp.ipv6.instances': ['BGP announces the IPv6 address of each running instance.', '`false`'],
  'bgp.ipv4.nexthop': ['Next hop that BGP announces for IPv4.', 'this member'],
  'bgp.ipv6.nexthop': ['Next hop that BGP announces for IPv6.', 'this member'],
  'bridge.driver': ['`native` for a Linux bridge, or `openvswitch`.', '`native`'],
  'bridge.external_interfaces': [
    'Interfaces of the host that are part of the bridge, separated by commas; `vlan5/eth0/5` creates VLAN 5 of eth0.',
  ],
  'bridge.hwaddr': ['MAC address of the bridge.', 'chosen by the server'],
  'bridge.multicast_snooping': ['Sends multicast only to instances that have joined its group.', '`true`; `false` with Open vSwitch'],
  'ipv6.ra': [
    'Sends router advertisements.',
    '`true`, unless `dns.mode` is `none` and IPv6 is link-local, or has neither DHCP nor routing',
  ],
  'bridge.mtu': ['MTU, in bytes.', '1500, or 1400 with a tunnel'],
  'dns.domain': ['Domain of the names of instances.', '`incus`'],
  'dns.include_hosts': ['DNS also has the names in `/etc/hosts` of the host.', '`true`'],
  'dns.mode': [
    '`managed`: instances are known by their names; `dynamic`: by the names that they report; `none`: no DNS names.',
    '`managed`',
  ],
  'dns.nameservers': ['DNS servers that DHCP announces.', 'the bridge'],
  'dns.search': ['DNS search domains for instances, separated by commas.', 'as `dns.domain`'],
  'dns.zone.forward': ['Network zones that list the addresses of instances by name, separated by commas.'],
  'dns.zone.reverse.ipv4': ['Network zone that lists the names of instances by IPv4 address.'],
  'dns.zone.reverse.ipv6': ['Network zone that lists the names of instances by IPv6 address.'],
  ...family(4),
  'ipv4.dhcp.gateway': ['Gateway that DHCP announces, or `none`.', 'the bridge'],
  'ipv4.dhcp.routes': ['Routes that DHCP announces, as pairs of `NETWORK,GATEWAY`.'],
  ...family(6),
  'ipv6.dhcp.stateful': ['Assigns addresses by DHCP; otherwise instances choose their own.', '`false`'],
  'raw.dnsmasq': ['Lines that are added to the configuration of dnsmasq.'],
  'security.acls': ['ACLs that apply to all NICs on the network, separated by commas.'],
  'security.acls.default.egress.action': ['Action for outgoing traffic that matches no rule: `allow`, `drop` or `reject`.', '`reject`'],
  'security.acls.default.egress.logged': ['Logs outgoing traffic that matches no rule.', '`false`'],
  'security.acls.default.ingress.action': ['Action for incoming traffic that matches no rule: `allow`, `drop` or `reject`.', '`reject`'],
  'security.acls.default.ingress.logged': ['Logs incoming traffic that matches no rule.', '`false`'],
};

/** `tunnel.NAME.*` */
export const TUNNEL_TEXTS: KeyTexts = {
  group: ['Multicast address of a VXLAN without `remote`.', '`239.0.0.1`'],
  id: ['ID of the VXLAN (VNI).', '`1`'],
  interface: ['Interface of the host for multicast.', 'that of the default route'],
  local: ['Local address of the tunnel.'],
  port: ['UDP port of the VXLAN.', 'that of the kernel'],
  protocol: ['`vxlan` or `gre`.'],
  remote: ['Remote address of the tunnel.'],
  ttl: ['TTL of multicast packets.', '`1`'],
};
