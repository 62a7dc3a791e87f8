import { expect, test } from '@jest/globals';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { aclPolicy } from './acl-rules.js';
import { relayAclRules, type RelayedPorts } from './relay-acls.js';

const RELAY: RelayedPorts = { protocol: 'tcp', listenAddress: '0.0.0.0', listenPorts: [8080, 8081], targetPorts: [80, 81] };
const DEFAULT = 'tcp dport { 8080-8081 } reject';

function rulesFor(rule: Partial<NetworkAclRule>, place = '10.0.0.5', relay = RELAY): string[] {
  const ingress = [{ action: 'allow', state: 'enabled', ...rule }];
  return relayAclRules([relay], aclPolicy('relay', [{ ingress, egress: [] }], {}), [place]);
}

test('a rule names the port in the guest, and judges the port of the host', () => {
  expect(rulesFor({ protocol: 'tcp', destination_port: '81', source: '192.0.2.0/24' })).toEqual([
    'tcp dport { 8081 } ip saddr { 192.0.2.0/24 } meta l4proto tcp accept',
    DEFAULT,
  ]);
});

test.each<[string, Partial<NetworkAclRule>]>([
  ["the host's port", { protocol: 'tcp', destination_port: '8080' }],
  ['a different protocol', { protocol: 'udp' }],
  ['a different guest', { destination: '10.0.0.6' }],
])('a rule for %s allows nothing', (_what, rule) => {
  expect(rulesFor(rule)).toEqual([DEFAULT]);
});

test('while DHCP chooses the address, a rule for some guests refuses and does not allow', () => {
  expect(rulesFor({ destination: '10.0.0.5' }, '10.0.0.1/24')).toEqual([DEFAULT]);
  expect(rulesFor({ destination: '10.0.0.5', action: 'drop' }, '10.0.0.1/24')).toEqual(['tcp dport { 8080-8081 } drop', DEFAULT]);
});

test('a relay at one address gets no rule with sources of the other family', () => {
  expect(rulesFor({ source: 'fd00::/8' }, '10.0.0.5', { ...RELAY, listenAddress: '192.0.2.1' })).toEqual([`ip daddr 192.0.2.1 ${DEFAULT}`]);
});
