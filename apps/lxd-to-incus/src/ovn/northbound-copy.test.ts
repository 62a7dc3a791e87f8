import { expect, test } from '@jest/globals';
import { deletionsOf, insertionsOf, type KeptRow, rowsOf } from './northbound-copy.js';

const row = (table: string, uuid: string, columns: KeptRow['columns']): KeptRow => ({ table, uuid, columns });
const ref = (...uuids: readonly string[]) => ['set', uuids.map((uuid) => ['uuid', uuid] as const)] as const;

const ALL = [
  row('Logical_Switch', 's2', { name: 'incus-net2-ls-int', ports: ref('p1'), load_balancer: ref('foreign') }),
  row('Logical_Switch_Port', 'p1', { name: 'incus-net2-instance-a-eth0', dhcpv4_options: ref('d2'), external_ids: ['map', []] }),
  row('DHCP_Options', 'd2', { cidr: '10.0.0.0/24', external_ids: ['map', [['incus_switch', 'incus-net2-ls-int']]] }),
  row('Port_Group', 'g7', { name: 'incus_acl7', ports: ref('p1') }),
  row('Logical_Switch', 's20', { name: 'incus-net20-ls-int' }),
  row('Logical_Switch', 'mine', { name: 'mine' }),
  row('Load_Balancer', 'foreign', { name: 'mine' }),
];
const ROOTS = new Set(['Logical_Switch', 'DHCP_Options', 'Port_Group', 'Load_Balancer']);
const SOURCE = { prefix: 'incus', networks: new Set([2]), acls: new Set([7]) } as const;

test('rows of a source are found by its names, with their parts and without those of others', () => {
  const rows = rowsOf(SOURCE, ALL, ROOTS);
  expect(rows.map(({ uuid }) => uuid)).toEqual(['s2', 'p1', 'd2', 'g7']);
  expect(deletionsOf(rows)).toHaveLength(4);
});

test('restored rows refer to each other and to rows that still exist', () => {
  const rows = rowsOf(SOURCE, ALL, ROOTS);
  const insertions = insertionsOf(rows, (uuid) => uuid === 'foreign');
  expect(insertions[0]).toMatchObject({ table: 'Logical_Switch', 'uuid-name': 'row0' });
  expect(insertions[0]?.['row']).toEqual({
    name: 'incus-net2-ls-int',
    ports: ['set', [['named-uuid', 'row1']]],
    load_balancer: ['set', [['uuid', 'foreign']]],
  });
  expect(insertionsOf(rows, () => false)[0]?.['row']).toMatchObject({ load_balancer: ['set', []] });
});
