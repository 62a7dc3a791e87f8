import { expect, test } from '@jest/globals';
import { type OvsdbAtom, ovsdbMap, setMembers, type OvsdbRow, type OvsdbValue } from '../../ovsdb/ovsdb-values.js';
import { changesOf, type KnownRows, rowKey, wantedRow, type WantedRow } from './northbound-rows.js';
import { portGroups, ruleRows } from './ovn-acl-rows.js';
import type { OvnNetwork, OvnPort } from './ovn-network.js';
import { networkRows } from './ovn-network-rows.js';
import { singlePortRows } from './ovn-port-rows.js';

/** A minimal database that applies the operations of these tests. */
class Rows implements KnownRows {
  readonly tables = new Map<string, Map<string, OvsdbRow>>();
  private last = 0;

  rows = (table: string): ReadonlyMap<string, OvsdbRow> => this.tables.get(table) ?? new Map();
  row = (table: string, uuid: string | undefined): OvsdbRow | undefined => this.rows(table).get(uuid ?? '');
  find = (table: string, key: string): string | undefined => [...this.rows(table)].find(([, row]) => rowKey(table, row) === key)?.[0];
  findTransit = (): undefined => undefined;
  owns = (): boolean => true;

  /** @returns The number of rows that were changed. */
  apply(wanted: readonly WantedRow[]): number {
    const operations = changesOf(this, wanted);
    const labels = new Map<string, string>();
    for (const operation of operations) if (operation.op === 'insert') labels.set(String(operation['uuid-name']), `u${(this.last += 1)}`);
    const named = (value: OvsdbValue): OvsdbValue =>
      JSON.parse(
        JSON.stringify(value).replace(/\["named-uuid","(\w+)"\]/g, (_, label: string) => `["uuid","${labels.get(label) ?? ''}"]`),
      ) as OvsdbValue;
    for (const operation of operations) {
      const table = String(operation['table']);
      const rows = this.tables.get(table) ?? new Map<string, OvsdbRow>();
      this.tables.set(table, rows);
      const uuid =
        labels.get(String(operation['uuid-name'])) ??
        (operation['where'] as [[string, string, [string, string]]] | undefined)?.[0][2][1] ??
        '';
      const present = rows.get(uuid) ?? {};
      const row = Object.entries((operation['row'] ?? {}) as OvsdbRow).map(([column, value]) => [column, named(value)]);
      rows.set(uuid, { ...present, ...Object.fromEntries(row) });
      for (const [column, mutator, value] of (operation['mutations'] ?? []) as [string, string, ['set', readonly never[]]][]) {
        const members = new Map<string, OvsdbAtom>(setMembers(present[column]).map((atom) => [JSON.stringify(atom), atom]));
        for (const atom of (named(value) as ['set', readonly OvsdbAtom[]])[1])
          if (mutator === 'insert') members.set(JSON.stringify(atom), atom);
          else members.delete(JSON.stringify(atom));
        rows.set(uuid, { ...rows.get(uuid), [column]: ['set', [...members.values()]] as never });
      }
    }
    return operations.length;
  }
}

const port = (name: string, ipv4: string, config: Readonly<Record<string, string>> = {}): OvnPort => ({
  ...{ name, dnsName: name, hwaddr: '10:66:6a:00:00:01', ipv4, ipv6: undefined, config },
});

const network = (ports: readonly OvnPort[], config: Readonly<Record<string, string>> = {}): OvnNetwork => ({
  id: 7,
  config: { network: 'up', 'ipv4.address': '10.7.0.1/24', 'ipv4.nat': 'true', 'volatile.network.ipv4.address': '10.1.0.20', ...config },
  uplink: { id: 1, name: 'up', config: { 'ipv4.address': '10.1.0.1/24' } },
  hwaddr: '10:66:6a:00:00:07',
  ports,
  acls: [
    {
      id: 3,
      name: 'web',
      ingress: [{ action: 'allow', protocol: 'tcp', destination_port: '80,90-92', source: '@internal,10.1.0.0/16', state: 'enabled' }],
      egress: [],
    },
  ],
  ...{ forwards: [], loadBalancers: [], peers: [] },
  chassis: [{ member: 1, name: 'host1' }],
  externalPorts: [],
  transits: [],
});

const [a, b] = [port('a', '10.7.0.2'), port('b', '10.7.0.3', { 'security.acls': 'web' })];

test('a network that matches needs no change, and a new port adds only its own rows', () => {
  const rows = new Rows();
  expect(rows.apply(networkRows(network([a])))).toBeGreaterThan(20);
  expect(rows.apply(networkRows(network([a])))).toBe(0);
  const operations = changesOf(rows, singlePortRows(network([b]), b));
  const tables = new Set(operations.map((operation) => `${operation.op} ${String(operation['table'])}`));
  expect([...tables].sort()).toEqual([
    'insert ACL',
    'insert DNS',
    'insert Logical_Switch_Port',
    'insert Port_Group',
    'mutate Logical_Switch',
    'mutate Port_Group',
  ]);
  rows.apply(singlePortRows(network([b]), b));
  expect(rows.apply(networkRows(network([a, b])))).toBe(0);
  expect(rows.apply(networkRows(network([a])))).toBeGreaterThan(0);
});

test('a port has a PTR record, whose removal by an older member causes no further write', () => {
  const wanted = networkRows(network([a])).filter(({ table }) => table === 'DNS');
  expect(wanted[0]?.columns['records']).toEqual(ovsdbMap({ '2.0.7.10.in-addr.arpa': 'a.incus', 'a.incus': '10.7.0.2' }));
  const rows = new Rows();
  const withRecords = (records: Record<string, string>) => wanted.map(({ key }) => wantedRow('DNS', key, { records: ovsdbMap(records) }));
  rows.apply(withRecords({ 'a.incus': '10.7.0.2' }));
  expect(rows.apply(wanted)).toBe(0);
  rows.apply(withRecords({ 'a.incus': '10.7.0.9' }));
  expect(rows.apply(wanted)).toBe(1);
});

test('changing the rules of an ACL reads no ports', () => {
  const rows = new Rows();
  const before = network([a, b]);
  rows.apply(networkRows(before));
  const [web] = before.acls;
  const rule = { action: 'drop', source: 'db', state: 'enabled' } as const;
  const acls = [...(web === undefined ? [] : [{ ...web, egress: [rule] }]), { id: 4, name: 'db', ingress: [rule], egress: [] }];
  const after = { ...before, acls };
  const operations = changesOf(rows, ruleRows({ ...after, ports: [] }, ['web']));
  expect(operations.map(({ op, table }) => `${op} ${String(table)}`)).toEqual([
    'insert ACL',
    'mutate Port_Group',
    'insert ACL',
    'insert Port_Group',
  ]);
  rows.apply(ruleRows({ ...after, ports: [] }, ['web']));
  expect(rows.apply(networkRows(after))).toBe(0);
});

test('ACL rules are translated to the match syntax of OVN', () => {
  const acl = networkRows(network([b])).find(({ table, key }) => table === 'ACL' && key === 'net7/acl/3/ingress/0');
  expect(acl?.columns).toMatchObject({
    action: 'allow-related',
    priority: 300,
    match:
      '(outport == @incus_net7_acl3) && (inport == @incus_net7 || ip4.src == 10.1.0.0/16) && (tcp) && (tcp.dst == 80 || (tcp.dst >= 90 && tcp.dst <= 92))',
  });
});

test('an unknown subject allows nobody and blocks everybody, and a peer without a link matches nobody', () => {
  const matchOf = (action: string, source: string): unknown => {
    const peers = [
      { subject: '@n/up', network: 9 },
      { subject: '@n/pending', network: undefined },
    ];
    const acls = [{ id: 3, name: 'web', ingress: [{ action, source, state: 'enabled' }], egress: [], peers }];
    return networkRows({ ...network([b]), acls }).find(({ key }) => key === 'net7/acl/3/ingress/0')?.columns['match'];
  };
  const toGroup = '(outport == @incus_net7_acl3)';
  expect(matchOf('allow', '@n/typo')).toBeUndefined();
  expect(matchOf('allow', '@n/typo,10.1.0.1')).toBe(`${toGroup} && (ip4.src == 10.1.0.1)`);
  expect(matchOf('drop', '@n/typo,10.1.0.1')).toBe(toGroup);
  expect(matchOf('drop', '@n/pending')).toBeUndefined();
  expect(matchOf('allow', '@n/up')).toBe(`${toGroup} && (ip4.src == $incus_net9_routes_ip4 || ip6.src == $incus_net9_routes_ip6)`);
});

test("the port of a different project searches only that project's domain", () => {
  const guest = { ...b, dnsName: 'b.shop', project: 'shop' };
  const config = { 'dns.search': 'incus,example.org', 'ipv6.address': 'fd42::1/64' };
  const wanted = networkRows(network([a, guest], config));
  const optionsOf = (name: string): string => {
    const [row] = wanted.find(({ key }) => key === name)?.refs?.['dhcpv4_options'] ?? [];
    return JSON.stringify(wanted.find(({ key }) => key === row?.key)?.columns['options']);
  };
  expect(optionsOf('a')).toContain('\\"incus,example.org\\"');
  expect(optionsOf('b')).toContain('\\"shop.incus,example.org\\"');
  expect(JSON.stringify(wanted)).not.toContain('dnssl');
  const rows = new Rows();
  rows.apply(networkRows(network([a])));
  rows.apply(singlePortRows(network([guest]), guest));
  expect(rows.apply(networkRows(network([a, guest])))).toBe(0);
});

test('the port of a different project cannot open what the ACLs of the network close', () => {
  const guarded = network([], { 'security.acls': 'web' });
  const opening = port('c', '10.7.0.4', { 'security.acls.default.egress.action': 'allow' });
  expect(portGroups(guarded, { ...opening, project: 'guest' })).toEqual(portGroups(guarded, a));
  expect(portGroups(guarded, opening)).not.toEqual(portGroups(guarded, a));
});
