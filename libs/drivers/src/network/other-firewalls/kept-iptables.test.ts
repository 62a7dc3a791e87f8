import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { runSeed } from '../../../../../tools/test/seed.mjs';
import { bridgeSettings } from '../config/bridge-settings.js';
import { blockedFlows } from './blocked-flows.js';
import type { FilterTable } from './filter-table.js';
import type { Flow } from './flow.js';
import { parseIptables } from './iptables-listing.js';
import { iptablesChanges, withUfwBlock } from './kept-iptables.js';
import { bridgeFlows } from './network-flows.js';
import { filteringTables, parseNftTable } from './nft-listing.js';

const LINKS = { uplinks: { 4: { dev: 'eth0', gateway: '192.0.2.1' }, 6: { dev: 'eth0' } }, addresses: [] };
const CLOSED = [':INPUT DROP', ':FORWARD DROP', ':OUTPUT DROP'];
const PORT: Flow = { purpose: 'port', family: 4, hook: 'input', state: 'new', protocol: 'tcp', ports: { first: 80, last: 90 } };
const DNAT: Flow = { ...PORT, hook: 'forward', state: 'dnat', oif: 'br0' };

const tableOf = (lines: readonly string[], family: 'ip' | 'ip6' = 'ip'): FilterTable => ({
  family,
  name: 'filter',
  ...parseIptables(lines.join('\n')),
});

function randomFlows(random: Seeded): Flow[] {
  const bridge = `br${random.below(99)}`;
  const flag = (): string => String(random.chance(0.7));
  const config = {
    'ipv4.address': `10.${random.below(256)}.0.1/${random.between(16, 29)}`,
    'ipv6.address': random.pick(['none', 'fd42::1/64', 'fe80::1/64']),
    'ipv4.dhcp': flag(),
    'ipv4.routing': flag(),
    'ipv6.routing': flag(),
    'tunnel.t.protocol': random.pick(['', 'gre', 'vxlan']),
    'tunnel.t.local': '192.0.2.2',
    'tunnel.t.remote': random.pick(['', '192.0.2.3']),
  };
  const forward = { listenAddress: '192.0.2.9', config: { target_address: '10.0.0.5' }, ports: [] };
  return [...bridgeFlows(bridge, bridgeSettings(bridge, config), [forward]), PORT];
}

test.each(['ip', 'ip6'] as const)('the kept rules of %s let all flows of any network through, and are then left alone', async (family) => {
  const random = new Seeded(runSeed());
  const prefix = family === 'ip' ? 'ufw' : 'ufw6';
  const hooks = ['input', 'forward', 'output'].flatMap((hook) => [
    `:${prefix}-after-${hook}`,
    `-A ${hook.toUpperCase()} -j ${prefix}-after-${hook}`,
  ]);
  const ufw = [...CLOSED, `:${prefix}-user-input`, ...hooks];
  for (let round = 0; round < 50; round++) {
    const flows = randomFlows(random);
    const needed = [{ owner: 'network "a" -j DROP\n-F', flows }];
    const changes = iptablesChanges(tableOf(ufw, family), needed, []);
    const opened = tableOf([...ufw, ...changes.map((line) => line.replace(/^-I (\S+) 1/, '-A $1'))], family);
    expect(await blockedFlows(flows, [opened], LINKS)).toEqual([]);
    expect(await blockedFlows([{ ...PORT, family: family === 'ip' ? 4 : 6, protocol: 'udp' }], [opened], LINKS)).toHaveLength(1);
    expect(iptablesChanges(opened, needed, [])).toEqual([]);
  }
});

test.each([
  ['-A FORWARD -o br0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT', DNAT, false],
  ['-A FORWARD -o br+ -m conntrack --ctstate DNAT -j ACCEPT', DNAT, true],
  ['-A FORWARD ! -o br0 -j ACCEPT', DNAT, false],
  ['-A INPUT -p tcp -m multiport --dports 22,80:90 -m comment --comment "-j DROP" -j ACCEPT', PORT, true],
  ['-A INPUT -p tcp -m tcp --dport 80 -j ACCEPT', PORT, false],
  ['-A INPUT -s 203.0.113.0/24 -p tcp -m tcp --dport 80:90 --tcp-flags SYN,ACK SYN -j ACCEPT', PORT, true],
  ['-A INPUT -s 203.0.113.0/24 -j ACCEPT', PORT, false],
  ['-A INPUT -s 192.0.2.0/24 -j ACCEPT', PORT, true],
  ['-A INPUT -m mark --mark 0x1 -j ACCEPT', PORT, false],
])('%s', async (rule, flow, passes) => {
  expect(await blockedFlows([flow], [tableOf([...CLOSED, rule])], LINKS)).toHaveLength(passes ? 0 : 1);
});

test("packets of Docker's internal networks are left to Docker", () => {
  const table = tableOf([':DOCKER-USER', ':DOCKER-INTERNAL', '-A DOCKER-INTERNAL ! -s 172.20.0.0/16 -o br-1 -j DROP']);
  expect(iptablesChanges(table, [], [table])).toContain('-A incus-forward -o br-1 -j RETURN');
});

test('a name that would end a rule is refused', () => {
  const needed = [{ owner: '', flows: [{ ...DNAT, oif: 'a -j DROP' }] }];
  expect(() => iptablesChanges(tableOf([':DOCKER-USER']), needed, [])).toThrow('cannot name the interface');
});

test('random listings are read, and a rule that is not understood drops nothing', async () => {
  const random = new Seeded(runSeed());
  const words = ['-s', '-p', '!', '--dport', '-j', '-g', '-m', 'ACCEPT', '"', '1:', ':', '10.0.0.0/99', '+', '__proto__', '1e9'];
  const keys = ['match', 'vmap', 'left', 'right', 'op', 'key', 'data', 'set', 'elem', 'range', 'prefix', 'payload', 'xt', 'jump'];
  const some = <T>(make: () => T): T[] => Array.from({ length: random.below(5) }, make);
  const json = (depth: number): unknown => {
    if (depth === 0 || random.chance(0.2)) return random.pick([null, 1.5, '==', '@x', true]);
    return random.chance(0.2) ? some(() => json(depth - 1)) : Object.fromEntries(some(() => [random.pick(keys), json(depth - 1)]));
  };
  const chain = { family: 'ip', table: 't', name: 'in', hook: 'input', type: 'filter' };
  for (let round = 0; round < 500; round++) {
    const saved = tableOf([':INPUT ACCEPT', `-A INPUT ${some(() => random.pick(words)).join(' ')}`]);
    const listed = [{ chain }, { rule: { chain: 'in', expr: json(5) } }];
    expect(await blockedFlows([PORT], [saved, ...filteringTables(listed).map((head) => parseNftTable(head, listed))], LINKS)).toEqual([]);
  }
});

test("the block in ufw's file is replaced and removed without touching the lines around it", () => {
  const own = '# Zugänge\r\n*filter\nCOMMIT\n';
  const later = '*nat\nCOMMIT';
  const written = withUfwBlock(withUfwBlock(own, ['old']) + later, ['new']);
  expect(written).toMatch(/\*nat\nCOMMIT\n# BEGIN incus.*\n\*filter\nnew\nCOMMIT\n# END incus\n$/);
  expect(withUfwBlock(written, ['new'])).toBe(written);
  expect(withUfwBlock(written, undefined)).toBe(`${own}${later}\n`);
  const withoutEnd = `${withUfwBlock(own, ['old']).replace('# END incus\n', '')}${later}\n`;
  expect(withUfwBlock(withUfwBlock(withoutEnd, ['new']), undefined)).toBe(withoutEnd);
});
