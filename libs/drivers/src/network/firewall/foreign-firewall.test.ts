import { expect, test } from '@jest/globals';
import { type FirewallChain, type FirewallRule, type ForwardedPacket, remedyFor, verdictOf } from './foreign-firewall.js';
import { networkOf, parseCidr } from '../addresses/ip-address.js';

/** Rules as `nft -j` lists what `iptables` and ufw make. */

const FORWARD: FirewallChain = { family: 'ip', table: 'filter', name: 'FORWARD', hook: 'forward', type: 'filter', policy: 'drop' };
const subnet = networkOf(parseCidr('10.1.2.1/24')!);
const OUT: ForwardedPacket = { iif: 'br0', oif: 'eth0', isReply: false, subnet };
const BACK: ForwardedPacket = { iif: 'eth0', oif: 'br0', isReply: true, subnet };

const rule = (chain: string, ...expr: FirewallRule['expr']): FirewallRule => ({ family: 'ip', table: 'filter', chain, expr });
const iif = (name: unknown, op = '=='): Record<string, unknown> => ({ match: { op, left: { meta: { key: 'iifname' } }, right: name } });
const oif = (name: unknown, op = '=='): Record<string, unknown> => ({ match: { op, left: { meta: { key: 'oifname' } }, right: name } });
const CONNTRACK = { xt: { type: 'match', name: 'conntrack' } };
const [ACCEPT, COUNTER] = [{ accept: null }, { counter: { packets: 0, bytes: 0 } }];

const DOCKER = [
  rule('FORWARD', COUNTER, { jump: { target: 'DOCKER-USER' } }),
  rule('FORWARD', oif('docker0'), CONNTRACK, COUNTER, ACCEPT),
  rule('FORWARD', iif('docker0'), oif('docker0', '!='), COUNTER, ACCEPT),
  rule('DOCKER-USER', COUNTER, { return: null }),
];
const verdicts = (rules: readonly FirewallRule[], base = FORWARD): string[] => [OUT, BACK].map((packet) => verdictOf(base, rules, packet));

test('the rules of Docker drop the traffic of other bridges, unless DOCKER-USER accepts it', () => {
  expect(verdicts(DOCKER)).toEqual(['drop', 'drop']);
  const outwards = rule('DOCKER-USER', iif('br0'), COUNTER, ACCEPT);
  expect(verdicts([outwards, ...DOCKER])).toEqual(['accept', 'drop']);
  expect(verdicts([outwards, rule('DOCKER-USER', oif('br0'), CONNTRACK, COUNTER, ACCEPT), ...DOCKER])).toEqual(['accept', 'accept']);
});

test.each([
  [rule('FORWARD', iif('br*'), ACCEPT), 'accept'],
  [rule('FORWARD', iif({ set: ['a', 'br0'] }), ACCEPT), 'accept'],
  [rule('FORWARD', iif('br0', '!='), ACCEPT), 'drop'],
  [
    rule(
      'FORWARD',
      { match: { op: '==', left: { payload: { protocol: 'ip', field: 'saddr' } }, right: { prefix: { addr: '10.1.0.0', len: 16 } } } },
      ACCEPT,
    ),
    'accept',
  ],
  [
    rule(
      'FORWARD',
      { match: { op: '==', left: { payload: { protocol: 'ip', field: 'saddr' } }, right: { prefix: { addr: '10.9.0.0', len: 16 } } } },
      ACCEPT,
    ),
    'drop',
  ],
  // A rule that accepts only web traffic still counts as blocking.
  [rule('FORWARD', iif('br0'), { match: { op: '==', left: { payload: { protocol: 'tcp', field: 'dport' } }, right: 80 } }, ACCEPT), 'drop'],
  [rule('FORWARD', { match: { op: 'in', left: { ct: { key: 'state' } }, right: ['established', 'related'] } }, ACCEPT), 'drop'],
])('%j: %s', (one, verdict) => expect(verdictOf(FORWARD, [one], OUT)).toBe(verdict));

test('a chain that accepts by default may still end in a refusal, as that of firewalld does', () => {
  const base = { ...FORWARD, policy: 'accept' };
  expect(verdicts([], base)).toEqual(['accept', 'accept']);
  expect(verdicts([rule('FORWARD', { goto: { target: 'end' } }), rule('end', { reject: {} })], base)).toEqual(['drop', 'drop']);
  expect(verdicts([rule('FORWARD', { xt: { type: 'target', name: 'REJECT' } })], base)).toEqual(['drop', 'drop']);
});

test('the remedy uses the commands of the program that created the chain', () => {
  const chain = (name: string): FirewallChain => ({ family: 'ip', table: 'filter', name });
  expect(remedyFor('br0', FORWARD, [chain('DOCKER-USER')])[0]).toBe('iptables -I DOCKER-USER -i br0 -j ACCEPT');
  expect(remedyFor('br0', FORWARD, [chain('ufw-user-forward')])).toContain('ufw route allow in on br0');
  expect(remedyFor('br0', { ...FORWARD, family: 'inet', table: 'firewalld' }, [])[0]).toContain('firewall-cmd');
  expect(remedyFor('br0', { ...FORWARD, family: 'ip6' }, [])[0]).toBe('ip6tables -I FORWARD -i br0 -j ACCEPT');
  expect(remedyFor('br0', { ...FORWARD, table: 'mine' }, [])).toContain('nft insert rule ip mine FORWARD iifname br0 accept');
});
