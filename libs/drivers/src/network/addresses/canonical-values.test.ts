import { expect, test } from '@jest/globals';
import { bridgeSettings } from '../config/bridge-settings.js';
import { canonicalConfig } from './canonical-values.js';
import { rulesetOf } from '../firewall/nft-network.js';
import { ruleRows } from '../ovn/ovn-acl-rows.js';

const rule = { action: 'drop', state: 'enabled' };
const acl = {
  ...{ id: 1, name: 'a', egress: [] },
  ingress: [
    { ...rule, protocol: 'tcp', source: '10.0.0.7/024,::ffff:10.1.0.1', source_port: '010-0100', destination_port: '022' },
    { ...rule, protocol: 'icmp4', icmp_type: '010', icmp_code: '011' },
    { ...rule, protocol: 'icmp6', icmp_code: '04' },
  ],
};
const config = { 'ipv4.address': '10.9.0.1/24', 'security.acls': 'a' };

test('nftables gets the ports, ICMP values and addresses of an ACL as the API reads them', () => {
  const ruleset = rulesetOf({ id: 1, project: 'default', name: 'br0', config, acls: [acl] });
  expect(ruleset).toContain('ip saddr { 10.0.0.7/24, 10.1.0.1 } meta l4proto tcp th sport { 10-100 } th dport { 22 } drop');
  expect(ruleset).toContain('icmp type 10 icmp code 11 drop');
  expect(ruleset).toContain('icmpv6 code 4 drop');
});

test('OVN gets them likewise, and networks without host bits', () => {
  const empty = { ports: [], forwards: [], loadBalancers: [], peers: [], transits: [], externalPorts: [], chassis: [] };
  const matches = JSON.stringify(ruleRows({ id: 1, config, uplink: undefined, hwaddr: '', acls: [acl], ...empty }, []));
  expect(matches).toContain(
    '(ip4.src == 10.0.0.0/24 || ip4.src == 10.1.0.1) && (tcp) && ((tcp.src >= 10 && tcp.src <= 100)) && (tcp.dst == 22)',
  );
  expect(matches).toContain('(icmp4.type == 10) && (icmp4.code == 11)');
});

test('ip and dnsmasq get the routes, ranges and tunnels of a bridge as the API reads them', () => {
  const settings = bridgeSettings('br0', {
    ...{ ...config, 'ipv4.routes': '10.2.0.0/024', 'ipv4.dhcp.ranges': '::ffff:10.9.0.2-10.9.0.9' },
    ...{ 'tunnel.t.protocol': 'vxlan', 'tunnel.t.id': '010', 'tunnel.t.ttl': '011', 'tunnel.t.port': '+04789' },
  });
  expect(settings.ipv4?.routes).toEqual(['10.2.0.0/24']);
  expect(settings.dhcp4.ranges).toEqual(['10.9.0.2-10.9.0.9']);
  expect(settings.tunnels[0]?.type.join(' ')).toBe('vxlan id 10 group 239.0.0.1 ttl 11 dstport 4789');
});

test("a NIC's numbers and addresses are rewritten, its names and words are not", () => {
  const same = { name: '007', 'user.mtu': '01', 'ipv4.address': 'none', 'ipv4.routes': '' };
  expect(canonicalConfig({ ...same, mtu: '01500', 'vlan.tagged': '010, 020-030', 'ipv6.routes': 'FD00:0::/064' })).toEqual({
    ...same,
    ...{ mtu: '1500', 'vlan.tagged': '10,20-30', 'ipv6.routes': 'fd00::/64' },
  });
});
