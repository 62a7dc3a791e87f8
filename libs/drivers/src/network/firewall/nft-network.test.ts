import { describe, expect, test } from '@jest/globals';
import { bridgeSettings } from '../config/bridge-settings.js';
import { networkClearRuleset, networkRuleset } from './nft-network.js';

/** The part that sets up chains; the removals before it are always there. */
const body = (config: Record<string, string>): string =>
  networkRuleset('br0', bridgeSettings('br0', config)).split('\ntable inet incus {\n')[1] ?? '';

describe('network ruleset', () => {
  test('both families', () => {
    const script = networkRuleset(
      'br0',
      bridgeSettings('br0', { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'fd42::1/64', 'ipv4.nat': 'true', 'ipv6.nat': 'true' }),
    );
    expect(script.startsWith(networkClearRuleset('br0'))).toBe(true);
    expect(script.slice(networkClearRuleset('br0').length)).toBe(`add element inet incus bridges { "br0" }
table inet incus {
  chain pstrt.br0 {
    type nat hook postrouting priority 100; policy accept;
    ip saddr 10.1.2.0/24 oifname @bridges accept
    ip saddr 10.1.2.0/24 ip daddr != 10.1.2.0/24 masquerade
    ip6 saddr fd42::/64 oifname @bridges accept
    ip6 saddr fd42::/64 ip6 daddr != fd42::/64 masquerade
  }
  chain fwd.br0 {
    type filter hook forward priority 0; policy accept;
    oifname "br0" iifname != @bridges ip daddr 10.1.2.0/24 ct status dnat accept
    oifname "br0" iifname != @bridges ip daddr 10.1.2.0/24 ct state { new, invalid, untracked } drop
    oifname "br0" iifname != @bridges ip6 daddr fd42::/64 ct status dnat accept
    oifname "br0" iifname != @bridges ip6 daddr fd42::/64 ct state { new, invalid, untracked } drop
    ip version 4 oifname "br0" accept
    ip version 4 iifname "br0" accept
    ip6 version 6 oifname "br0" accept
    ip6 version 6 iifname "br0" accept
  }
  chain in.br0 {
    type filter hook input priority 0; policy accept;
    iifname "br0" tcp dport 53 accept
    iifname "br0" udp dport 53 accept
    iifname "br0" icmp type {3, 11, 12} accept
    iifname "br0" udp dport 67 accept
    iifname "br0" icmpv6 type {1, 2, 3, 4, 133, 135, 136, 143} accept
    iifname "br0" udp dport 547 accept
    iifname != "br0" iifname != "lo" ip daddr 10.1.2.1 tcp dport 53 drop
    iifname != "br0" iifname != "lo" ip daddr 10.1.2.1 udp dport 53 drop
    iifname != "br0" iifname != "lo" ip6 daddr fd42::1 tcp dport 53 drop
    iifname != "br0" iifname != "lo" ip6 daddr fd42::1 udp dport 53 drop
  }
  chain out.br0 {
    type filter hook output priority 0; policy accept;
    oifname "br0" tcp sport 53 accept
    oifname "br0" udp sport 53 accept
    oifname "br0" icmp type {3, 11, 12} accept
    oifname "br0" udp sport 67 accept
    oifname "br0" icmpv6 type {1, 2, 3, 4, 128, 134, 135, 136, 143} accept
    oifname "br0" udp sport 547 accept
  }
}
`);
  });

  test('a fixed source address, no routing, no DHCP', () => {
    const rules = body({
      'ipv4.address': '10.1.2.1/24',
      'ipv4.nat': 'true',
      'ipv4.nat.address': '192.0.2.7',
      'ipv4.routing': 'false',
      'ipv4.dhcp': 'false',
    });
    expect(rules).toContain('ip saddr 10.1.2.0/24 ip daddr != 10.1.2.0/24 snat ip to 192.0.2.7');
    expect(rules).toContain('ip version 4 oifname "br0" reject');
    expect(rules).not.toContain('dport 67');
    expect(rules).not.toContain('ip6');
  });

  test('NAT does not need the firewall', () => {
    const rules = body({ 'ipv4.address': '10.1.2.1/24', 'ipv4.nat': 'true', 'ipv4.firewall': 'false' });
    expect(rules).toContain('masquerade');
    expect(rules).not.toContain('fwd.br0');
  });

  test.each([
    ['the firewall is off for the family', { 'ipv4.address': '10.1.2.1/24', 'ipv4.firewall': 'false', 'ipv6.address': 'fe80::1/64' }],
    ['the bridge runs no dnsmasq', { 'ipv4.address': '10.1.2.1/24', 'ipv4.dhcp': 'false', 'dns.mode': 'none' }],
  ])('port 53 stays open to other networks if %s', (_when, config) => {
    expect(body(config)).toContain('chain in.br0');
    expect(body(config)).not.toContain('drop');
  });

  test('without addresses there are only removals', () => {
    expect(body({ 'ipv4.address': 'none', 'ipv4.nat': 'true' })).toBe('');
  });

  test('clearing a network also removes the chains of its ACLs and forwards', () => {
    const script = networkClearRuleset('br0');
    for (const chain of ['in', 'acl', 'fwdprert']) expect(script).toContain(`delete chain inet incus ${chain}.br0\n`);
    expect(script).not.toContain('delete table');
  });
});
