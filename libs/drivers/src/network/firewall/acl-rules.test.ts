import { describe, expect, test } from '@jest/globals';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { aclLines, aclPolicy } from './acl-rules.js';
import { bridgeSettings, serverAddresses } from '../config/bridge-settings.js';
import { nicFilterRuleset, NO_NIC_RULES } from './nic-filter.js';
import { rulesetOf } from './nft-network.js';

const lines = (rule: Partial<NetworkAclRule>, direction: 'ingress' | 'egress' = 'egress', log?: string): string[] =>
  aclLines({ direction, rule: { action: 'allow', state: 'enabled', ...rule }, log }, 'br0');

describe('an ACL rule in nft syntax', () => {
  test.each<[Partial<NetworkAclRule>, string[]]>([
    [{}, ['iifname "br0" accept']],
    [{ action: 'drop', protocol: 'tcp', destination_port: '22,80-90' }, ['iifname "br0" meta l4proto tcp th dport { 22, 80-90 } drop']],
    [{ protocol: 'udp', source_port: '53' }, ['iifname "br0" meta l4proto udp th sport { 53 } accept']],
    [{ protocol: 'icmp4', icmp_type: '8' }, ['iifname "br0" ip protocol icmp icmp type 8 accept']],
    [
      { protocol: 'icmp6', icmp_type: '1', icmp_code: '0' },
      ['iifname "br0" ip6 version 6 meta l4proto icmpv6 icmpv6 type 1 icmpv6 code 0 accept'],
    ],
    [{ destination: '10.0.0.1/32,10.0.0.5-10.0.0.9' }, ['iifname "br0" ip daddr { 10.0.0.1/32, 10.0.0.5-10.0.0.9 } accept']],
    [
      { source: 'fd42::1,10.0.0.1', action: 'reject' },
      ['iifname "br0" ip saddr { 10.0.0.1 } reject', 'iifname "br0" ip6 saddr { fd42::1 } reject'],
    ],
  ])('%j', (rule, expected) => {
    expect(lines(rule)).toEqual(expected);
  });

  test('ingress rules match packets that leave the host by the bridge, and a logged rule has a prefix', () => {
    expect(lines({}, 'ingress', 'br0-ingress-0')).toEqual(['oifname "br0" log prefix "br0-ingress-0 " accept']);
    expect(lines({}, 'ingress', 'a" accept\n')).toEqual(['oifname "br0" log prefix "a__accept_ " accept']);
  });

  test('named subjects are refused on a bridge', () => {
    expect(() => lines({ destination: '@internal' })).toThrow('Unsupported nftables subject "@internal"');
  });
});

const LISTS = [
  { ingress: [{ action: 'allow', state: 'enabled' }], egress: [{ action: 'allow', state: 'disabled' }] },
  { ingress: [{ action: 'drop', state: 'logged', source: '10.9.0.0/16' }], egress: [] },
];

test('drop and reject rules of all ACLs come first, and other traffic gets the default actions', () => {
  const policy = aclPolicy('br0', LISTS, { 'security.acls.default.egress.action': 'drop', 'security.acls.default.ingress.logged': 'true' });
  expect(policy.rules.map(({ rule, log }) => [rule.action, log])).toEqual([
    ['drop', 'br0-ingress-0'],
    ['allow', undefined],
  ]);
  expect(policy.defaults.map(({ direction, rule, log }) => [direction, rule.action, log])).toEqual([
    ['egress', 'drop', undefined],
    ['ingress', 'reject', 'br0-ingress'],
  ]);
});

describe('rulesets', () => {
  const network = { id: 1, project: 'default', name: 'br0', config: { 'ipv4.address': '10.1.2.1/24' } };

  test('a network with an ACL gets its chains, even if the ACL is empty', () => {
    const script = rulesetOf({ ...network, config: { ...network.config, 'security.acls': 'a' }, acls: [{ ingress: [], egress: [] }] });
    expect(script).toContain(`  chain acl.br0 {
    ct state established,related accept
    iifname "br0" reject
    oifname "br0" reject
  }`);
    expect(script).toContain(`  chain aclfwd.br0 {
    type filter hook forward priority filter; policy accept;
    iifname "br0" jump acl.br0
    oifname "br0" jump acl.br0
  }`);
  });

  test('a network without ACLs has no chains for them', () => {
    expect(rulesetOf(network)).not.toContain('chain acl.br0 {');
  });

  test('on a NIC, only frames that enter the bridge can be rejected, and the directions stay separate', () => {
    const filter = { instanceKey: 'c1', device: 'eth0', hostName: 'veth1', hwaddr: '10:66:6a:00:00:01', macFiltering: false };
    const script = nicFilterRuleset({ ...filter, ipv4: undefined, ipv6: undefined, acl: aclPolicy('eth0', LISTS, {}) });
    const chainOf = (name: string): string => new RegExp(`chain ${name}\\.c1\\.eth0 \\{\\n(.*?)\\n  \\}`, 's').exec(script)?.[1] ?? '';
    expect(chainOf('in')).not.toContain('oifname');
    expect(chainOf('in').endsWith('iifname "veth1" reject')).toBe(true);
    expect(chainOf('fwd')).not.toContain('reject');
    expect(chainOf('fwd').indexOf('ip saddr { 10.9.0.0/16 }')).toBeLessThan(chainOf('fwd').indexOf('oifname "veth1" accept'));
    expect(chainOf('out')).not.toContain('iifname');
    expect(chainOf('out').endsWith('oifname "veth1" drop')).toBe(true);
  });

  test("a NIC on a managed bridge reaches the ports of DNS and DHCP only at the bridge's servers", () => {
    const config = { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'none', 'dns.nameservers': 'fd00::53,192.0.2.53' };
    const script = nicFilterRuleset({
      ...{ ...NO_NIC_RULES, instanceKey: 'c1', device: 'eth0', hostName: 'veth1', hwaddr: '10:66:6a:00:00:01' },
      ...{ acl: aclPolicy('eth0', LISTS, {}), servers: serverAddresses(bridgeSettings('br0', config)) },
    });
    const open = (ports: string): string[] =>
      [...script.matchAll(new RegExp(`"veth1" (.*?) ?${ports}.* accept`, 'g'))].map(([, to = '']) => to);
    const servers = ['ip daddr 10.1.2.1', 'ip6 daddr fd00::53', 'ip daddr 192.0.2.53'];
    for (const ports of ['tcp dport 53', 'udp dport . 53'])
      expect(open(ports)).toEqual([...servers, 'ip daddr 255.255.255.255', 'ip6 daddr ff02::1:2', 'ip6 daddr fe80::/10']);
  });
});
