import { expect, test } from '@jest/globals';
import { bridgeSettings } from '../config/bridge-settings.js';
import { adviceFor } from './advice.js';
import { type BlockedFlow, blockedFlows } from './blocked-flows.js';
import { bridgeFlows } from './network-flows.js';
import { filteringTables, parseNftTable } from './nft-listing.js';

/** Rules as `nft -j` lists what `iptables` and ufw make. */

type Entry = Record<string, object>;

const FORWARD = { family: 'ip', table: 'filter', name: 'FORWARD', hook: 'forward', type: 'filter', policy: 'drop' };
const SETTINGS = bridgeSettings('br0', { 'ipv4.address': '10.1.2.1/24', 'ipv6.address': 'fd42::1/64' });
const FLOWS = bridgeFlows('br0', SETTINGS).filter(({ purpose }) => purpose === 'outgoing');
const LINKS = { uplinks: { 4: { dev: 'eth0' }, 6: { dev: 'eth0' } }, addresses: [] };

function blockedBy(entries: readonly Entry[], base: typeof FORWARD): Promise<BlockedFlow[]> {
  const listed = [{ chain: base }, ...entries];
  const tables = filteringTables(listed).map((head) => parseNftTable(head, listed));
  return blockedFlows(FLOWS, tables, LINKS);
}

const chain = (name: string): Entry => ({ chain: { name } });
const rule = (name: string, ...expr: object[]): Entry => ({ rule: { chain: name, expr } });
const iif = (name: unknown, op = '=='): Record<string, unknown> => ({ match: { op, left: { meta: { key: 'iifname' } }, right: name } });
const oif = (name: unknown, op = '=='): Record<string, unknown> => ({ match: { op, left: { meta: { key: 'oifname' } }, right: name } });
const CONNTRACK = { xt: { type: 'match', name: 'conntrack' } };
const ACCEPT = { accept: null };
const COUNTER = { counter: { packets: 0, bytes: 0 } };

const DOCKER = [
  chain('DOCKER-USER'),
  rule('FORWARD', COUNTER, { jump: { target: 'DOCKER-USER' } }),
  rule('FORWARD', oif('docker0'), CONNTRACK, COUNTER, ACCEPT),
  rule('FORWARD', iif('docker0'), oif('docker0', '!='), COUNTER, ACCEPT),
  rule('DOCKER-USER', COUNTER, { return: null }),
];

/** Of an outgoing IPv4 packet, and of its reply. */
async function verdicts(entries: readonly Entry[], base = FORWARD): Promise<string[]> {
  const blocked = (await blockedBy(entries, base)).filter(({ flow }) => flow.family === 4);
  return ['new', 'established'].map((state) => (blocked.some(({ flow }) => flow.state === state) ? 'drop' : 'accept'));
}

test('the rules of Docker drop the traffic of other bridges, unless DOCKER-USER accepts it', async () => {
  expect(await verdicts(DOCKER)).toEqual(['drop', 'drop']);
  const outwards = rule('DOCKER-USER', iif('br0'), COUNTER, ACCEPT);
  expect(await verdicts([outwards, ...DOCKER])).toEqual(['accept', 'drop']);
  expect(await verdicts([outwards, rule('DOCKER-USER', oif('br0'), CONNTRACK, COUNTER, ACCEPT), ...DOCKER])).toEqual(['accept', 'accept']);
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
])('%j: %s', async (one, verdict) => expect((await verdicts([one]))[0]).toBe(verdict));

test('a chain that accepts by default may still end in a refusal, as that of firewalld does', async () => {
  const base = { ...FORWARD, policy: 'accept' };
  expect(await verdicts([], base)).toEqual(['accept', 'accept']);
  expect(await verdicts([rule('FORWARD', { goto: { target: 'end' } }), chain('end'), rule('end', { reject: {} })], base)).toEqual([
    'drop',
    'drop',
  ]);
  expect(await verdicts([rule('FORWARD', { xt: { type: 'target', name: 'REJECT' } })], base)).toEqual(['drop', 'drop']);
});

test('verdict maps and named sets are followed, and a dormant table drops nothing', async () => {
  const states = rule('FORWARD', { vmap: { key: { ct: { key: 'state' } }, data: { set: [['established', ACCEPT]] } } });
  const trusted = [{ set: { name: 'inside', elem: ['lan', 'br0'] } }, rule('FORWARD', iif('@inside'), ACCEPT)];
  expect(await verdicts([states])).toEqual(['drop', 'accept']);
  expect(await verdicts([states, ...trusted])).toEqual(['accept', 'accept']);
  expect(await verdicts([{ table: { flags: 'dormant' } }])).toEqual(['accept', 'accept']);
});

test('the remedy uses the commands of the program that created the chain', async () => {
  const remedy = async (base: typeof FORWARD, ...chains: string[]) => adviceFor(await blockedBy(chains.map(chain), base), '').commands;
  expect((await remedy(FORWARD, 'DOCKER-USER'))[0]).toBe('iptables -I DOCKER-USER -i br0 -j ACCEPT');
  expect(await remedy(FORWARD, 'ufw-user-input')).toContain('ufw route allow in on br0');
  expect((await remedy({ ...FORWARD, family: 'inet', table: 'firewalld' }))[0]).toContain('firewall-cmd');
  expect((await remedy({ ...FORWARD, family: 'ip6' }))[0]).toBe('ip6tables -I FORWARD -i br0 -j ACCEPT');
  expect(await remedy({ ...FORWARD, table: 'mine' })).toContain(`nft 'insert rule ip mine FORWARD iifname "br0" accept'`);
});

test.each([
  ['table ip mine {\r\n\tchain FORWARD{\r\n}}', []],
  ['# table ip mine { chain FORWARD { } }', ['ip mine FORWARD']],
  ['table ip mine { }\ntable ip other { chain FORWARD { } }', ['ip mine FORWARD']],
])('rules are added to nftables.conf only if it defines their chain: %j', async (config, unsaved) => {
  const advice = adviceFor(await blockedBy([], { ...FORWARD, table: 'mine' }), config);
  expect(advice.unsaved).toEqual(unsaved);
  expect(advice.commands.join().includes('/etc/nftables.conf')).toBe(unsaved.length === 0);
});
