import { expect, test } from '@jest/globals';
import { adviceFor } from './advice.js';
import { blockedFlows } from './blocked-flows.js';
import { onePort, tunnelFlows } from './flow.js';
import { filteringTables, parseNftTable } from './nft-listing.js';

const match = (left: object, right: unknown): object => ({ match: { op: '==', left, right } });
const port = (right: unknown, protocol = 'udp'): object => match({ payload: { protocol, field: 'dport' } }, right);
const from = (right: unknown): object => match({ payload: { protocol: 'ip', field: 'saddr' } }, right);

/** For an input chain that drops all but what fulfils `accepted`. @param chains Its family, table and name, then other chains. */
async function remedies(accepted: readonly object[], chains = 'inet own input'): Promise<readonly string[]> {
  const [family, table, name, ...others] = chains.split(' ');
  const listed = [
    { chain: { family, table, name, hook: 'input', type: 'filter', policy: 'drop' } },
    ...others.map((other) => ({ chain: { family, table, name: other } })),
    { rule: { family, table, chain: name, expr: [...accepted, { accept: null }] } },
  ];
  const flows = ['192.0.2.7', '192.0.2.8'].flatMap((source) =>
    tunnelFlows({ family: 4, state: 'untracked', protocol: 'udp', ports: onePort(4789), source, destination: '192.0.2.1' }),
  );
  const tables = filteringTables(listed).map((head) => parseNftTable(head, listed));
  return adviceFor(await blockedFlows(flows, tables, { uplinks: { 4: { dev: 'eth0' }, 6: undefined }, addresses: [] }), '').commands;
}

test.each([
  ['the port', [port(4789)], true],
  ['a range in a set', [match({ meta: { key: 'l4proto' } }, 'udp'), port({ set: [22, { range: [4000, 5000] }] }, 'th')], true],
  ['both members', [from({ set: ['192.0.2.7', '192.0.2.8'] })], true],
  ['one member', [from('192.0.2.7')], false],
  ['the port of TCP', [port(4789, 'tcp')], false],
  ['new connections, which untracked packets are not', [match({ ct: { key: 'state' } }, 'new'), port(4789)], false],
])('a firewall that accepts %s', async (_title, accepted, isOpen) => {
  expect(await remedies(accepted)).toEqual(isOpen ? [] : ['nft insert rule inet own input udp dport 4789 accept']);
});

test.each([
  ['ip filter INPUT ufw-user-input', 'ufw allow 4789/udp'],
  ['ip filter INPUT', 'iptables -I INPUT -p udp --dport 4789 -j ACCEPT'],
  ['inet firewalld filter_INPUT', 'firewall-cmd --permanent --add-port=4789/udp'],
  ['ip6 filter INPUT', undefined],
])('the command for the chains %s is %s', async (chains, command) => {
  expect((await remedies([port(22)], chains))[0]).toBe(command);
});
