import { expect, test } from '@jest/globals';
import type { NatProxy } from '../spec/proxy.js';
import { natRuleset } from './proxy-nat.js';

const proxy: NatProxy = {
  ...{ kind: 'nat', device: 'web', protocol: 'tcp', family: 4, listenAddress: '192.0.2.1', targetAddress: '10.0.0.2', hostName: '' },
  listenPorts: [80],
  targetPorts: [80],
};
const destinations = (changes: Partial<NatProxy>): string[] =>
  natRuleset('c1', { ...proxy, ...changes })
    .split('chain out.c1.web')[0]
    ?.split('\n')
    .filter((line) => line.includes('dnat'))
    .map((line) => line.trim()) ?? [];

test('ports that keep their number share a rule, and so do ports with the same target port', () => {
  expect(destinations({})).toEqual(['ip daddr 192.0.2.1 tcp dport 80 dnat ip to 10.0.0.2:80']);
  expect(destinations({ listenPorts: [80, 81, 90] })).toEqual([
    'ip daddr 192.0.2.1 tcp dport 80-81 dnat ip to 10.0.0.2:80',
    'ip daddr 192.0.2.1 tcp dport 90 dnat ip to 10.0.0.2:80',
  ]);
  expect(destinations({ listenPorts: [80, 81, 90], targetPorts: [80, 81, 91] })).toEqual([
    'ip daddr 192.0.2.1 tcp dport 80-81 dnat ip to 10.0.0.2',
    'ip daddr 192.0.2.1 tcp dport 90 dnat ip to 10.0.0.2:91',
  ]);
  expect(destinations({ family: 6, listenAddress: '::1', targetAddress: 'fd00::2' })).toEqual([
    'ip6 daddr ::1 tcp dport 80 dnat ip6 to [fd00::2]:80',
  ]);
});

test('a wildcard listen address does not capture the loopback traffic of the host', () => {
  const rules = (changes: Partial<NatProxy>): string[] =>
    natRuleset('c1', { ...proxy, ...changes })
      .split('\n')
      .flatMap((line) => (line.includes('dnat') ? [line.trim()] : []));
  expect(rules({ listenAddress: '0.0.0.0' })).toEqual([
    'meta nfproto ipv4 fib daddr type local tcp dport 80 dnat ip to 10.0.0.2:80',
    'ip daddr != 127.0.0.0/8 fib daddr type local tcp dport 80 dnat ip to 10.0.0.2:80',
  ]);
  expect(rules({ family: 6, listenAddress: '::', targetAddress: 'fd00::2' })).toEqual([
    'meta nfproto ipv6 fib daddr type local tcp dport 80 dnat ip6 to [fd00::2]:80',
    'ip6 daddr != ::1 fib daddr type local tcp dport 80 dnat ip6 to [fd00::2]:80',
  ]);
});

test('a device name that is invalid in nftables is refused', () => {
  expect(() => natRuleset('c1', { ...proxy, device: 'a:b' })).toThrow('cannot be used with NAT');
});
