import { describe, expect, test } from '@jest/globals';
import { allowedNets, nicFilterClearRuleset, nicFilterRuleset, wantsFilter } from './nic-filter.js';

const nic = { instanceKey: 'proj_web1', device: 'eth0', hostName: 'veth1234', hwaddr: '10:66:6A:00:00:0A', acl: undefined };
const DHCP_REQUEST = 'ip saddr 0.0.0.0 ip daddr 255.255.255.255 udp dport 67 accept';

describe('NIC filter', () => {
  test('MAC only', () => {
    const script = nicFilterRuleset({ ...nic, macFiltering: true, ipv4: undefined, ipv6: undefined });
    expect(script).toContain(`table bridge incus {
  chain in.proj_web1.eth0 {
    type filter hook input priority -200; policy accept;
    iifname "veth1234" ether saddr != 10:66:6a:00:00:0a drop
    iifname "veth1234" ether type arp arp saddr ether != 10:66:6a:00:00:0a drop
    iifname "veth1234" ether type ip6 icmpv6 type 136 @nh,48,8 != 58 drop
    iifname "veth1234" ether type ip6 icmpv6 type 136 @nh,528,48 != 0x10666a00000a drop
  }
  chain fwd.proj_web1.eth0 {`);
  });

  test('addresses: the MAC is filtered too, DHCP and the own link-local address stay possible, other protocols do not', () => {
    const script = nicFilterRuleset({ ...nic, macFiltering: false, ipv4: ['10.1.2.9/32'], ipv6: ['fd42::9/128'] });
    const [, toHost = '', forwarded = ''] = /chain in\.[^{]*\{(.*?)\}\n {2}chain fwd\.[^{]*\{(.*)\}\n\}/s.exec(script) ?? [];
    for (const rules of [toHost, forwarded]) {
      expect(rules).toContain('ether saddr != 10:66:6a:00:00:0a drop');
      expect(rules).toContain('arp saddr ip != { 10.1.2.9 } drop');
      expect(rules).toContain(
        'icmpv6 type 136 @nh,384,128 != 0xfd420000000000000000000000000009 @nh,384,128 != 0xfe8000000000000012666afffe00000a drop',
      );
      expect(rules).toContain('ip6 saddr != { fd42::9, fe80::1266:6aff:fe00:a } drop');
      expect(rules).toContain('ether type != {arp, ip, ip6} drop');
      expect(rules).toContain(DHCP_REQUEST);
    }
  });

  test('a NIC with ACLs cannot reach its neighbours by a DHCP request', () => {
    const script = nicFilterRuleset({
      ...nic,
      macFiltering: false,
      ipv4: ['10.1.2.9/32'],
      ipv6: undefined,
      acl: { rules: [], defaults: [] },
    });
    const [toHost, others] = script.split('  chain fwd.');
    expect(toHost).toContain(DHCP_REQUEST);
    expect(others).not.toContain(DHCP_REQUEST);
  });

  test('a protocol without addresses is blocked whole', () => {
    const script = nicFilterRuleset({ ...nic, macFiltering: false, ipv4: [], ipv6: undefined });
    expect(script).toContain('ether type arp drop');
    expect(script).toContain('ether type ip drop');
    expect(script).not.toContain('ip6 saddr');
  });

  test('the allowed source networks follow from the options of the device', () => {
    const device = { 'security.ipv4_filtering': 'true', 'ipv4.address': '10.1.2.9', 'ipv4.routes': '192.0.2.0/24, 198.51.100.1/32' };
    expect(allowedNets(device, 4)).toEqual(['10.1.2.9/32', '192.0.2.0/24', '198.51.100.1/32']);
    expect(allowedNets({ ...device, 'ipv4.address': 'none' }, 4)).toEqual([]);
    expect(allowedNets(device, 6)).toBeUndefined();
    const devices: Record<string, string>[] = [device, {}, { 'security.acls': 'web' }, { 'security.acls': '' }];
    expect(devices.map(wantsFilter)).toEqual([true, false, true, false]);
  });

  test('names that would break out of the script are refused, or replaced', () => {
    expect(() => nicFilterRuleset({ ...nic, hostName: 'a"b', macFiltering: true, ipv4: undefined, ipv6: undefined })).toThrow(
      'Invalid interface name',
    );
    expect(nicFilterClearRuleset({ instanceKey: 'web1', device: 'a b' })).toMatch(
      /delete chain bridge incus in\.web1\.a_b\.[0-9a-f]{16}\n/,
    );
  });
});
