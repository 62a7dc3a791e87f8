import { describe, expect, test } from '@jest/globals';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { AddressForward } from '../driver.js';
import { forwardLines, planForward } from './forward-rules.js';
import { rulesetOf } from './nft-network.js';

const NETWORK = { 'ipv4.address': '192.0.2.1/24', 'ipv6.address': 'fd42::1/64' };
const port = (protocol: string, listen: string, target: string, to = ''): NetworkForwardPort => ({
  description: '',
  protocol,
  listen_port: listen,
  target_port: to,
  target_address: target,
});
const forward = (ports: readonly NetworkForwardPort[], target = '', listenAddress = '198.51.100.1'): AddressForward => ({
  listenAddress,
  config: target === '' ? {} : { target_address: target },
  ports,
});

describe('rules of forwards', () => {
  test('single ports come first, then what goes to the default target', () => {
    const one = forward([port('tcp', '80-81', '192.0.2.3')], '192.0.2.2');
    const other = forward([port('udp', '80', '192.0.2.3', '90')], '', '198.51.100.2');
    expect(forwardLines(NETWORK, [one, other])).toEqual({
      dnat: [
        'ip daddr 198.51.100.1 tcp dport 80-81 dnat ip to 192.0.2.3',
        'ip daddr 198.51.100.2 udp dport 80 dnat ip to 192.0.2.3:90',
        'ip daddr 198.51.100.1 dnat ip to 192.0.2.2',
      ],
      snat: [
        'ip saddr 192.0.2.3 ip daddr 192.0.2.3 tcp dport 80-81 masquerade',
        'ip saddr 192.0.2.3 ip daddr 192.0.2.3 udp dport 90 masquerade',
        'ip saddr 192.0.2.2 ip daddr 192.0.2.2 masquerade',
      ],
    });
  });

  test('lists of target ports are mapped one by one, and many ports to one target port in one rule', () => {
    const { dnat, snat } = forwardLines(NETWORK, [forward([port('tcp', '82-83,84', '192.0.2.3', '90,91-92')])]);
    expect(dnat.map((line) => line.replace(/^.*dport /, ''))).toEqual([
      '82 dnat ip to 192.0.2.3:90',
      '83 dnat ip to 192.0.2.3:91',
      '84 dnat ip to 192.0.2.3:92',
    ]);
    expect(snat).toEqual(['ip saddr 192.0.2.3 ip daddr 192.0.2.3 tcp dport 90-92 masquerade']);
    expect(forwardLines(NETWORK, [forward([port('tcp', '82-84', '192.0.2.3', '90')])]).dnat).toEqual([
      'ip daddr 198.51.100.1 tcp dport 82-84 dnat ip to 192.0.2.3:90',
    ]);
  });

  test('IPv6 addresses have brackets before a port', () => {
    const { dnat } = forwardLines(NETWORK, [forward([port('tcp', '80', 'fd42::3', '90')], '', '2001:db8::1')]);
    expect(dnat).toEqual(['ip6 daddr 2001:db8::1 tcp dport 80 dnat ip6 to [fd42::3]:90']);
  });

  test('a forward without targets has no chains', () => {
    const spec = { id: 1, project: 'default', name: 'br0', config: NETWORK };
    expect(rulesetOf({ ...spec, forwards: [forward([])] })).toBe(rulesetOf(spec));
    expect(rulesetOf({ ...spec, forwards: [forward([], '192.0.2.2')] })).toContain('chain fwdprert.br0 {\n    type nat hook prerouting');
  });
});

test.each<[Parameters<typeof planForward>[1], string]>([
  [forward([], '', '0.0.0.0'), 'Cannot use unspecified address: "0.0.0.0"'],
  [forward([], '', '::'), 'Cannot use unspecified address: "::"'],
  [forward([], '10.0.0.1'), 'Default target address is not within the network subnet'],
  [forward([], 'fd42::2'), 'Cannot mix IP versions in listen address and default target address'],
  [{ ...forward([]), config: { foo: 'bar' } }, 'Invalid option "foo"'],
  [forward([port('tcp', '80', '192.0.2.2')], '192.0.2.2'), 'Target address is same as default target address in port specification 0'],
  [forward([port('tcp', '80', '192.0.2.3', '80-81')]), 'Mismatch of listen port(s) and target port(s) count in port specification 0'],
  [forward([port('tcp', '', '192.0.2.3')]), 'Missing listen port in port specification 0'],
  [
    forward([port('tcp', '80-81', '192.0.2.3'), port('tcp', '81', '192.0.2.4')]),
    'Duplicate listen port 81 for protocol "tcp" in port specification 1',
  ],
  [forward([port('icmp', '80', '192.0.2.3')]), 'Invalid port protocol in port specification 0, protocol must be one of: tcp, udp'],
  [forward([port('tcp', '99999', '192.0.2.3')]), 'Invalid listen port in port specification 0: Out of port number range (0-65535) "99999"'],
])('%j is refused', (asked, message) => {
  expect(() => planForward(NETWORK, asked)).toThrow(message);
});
