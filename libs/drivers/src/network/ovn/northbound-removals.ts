import type { OvsdbOperation } from '../../ovsdb/ovsdb-connection.js';
import { ovsdbSet, referredRows, setStrings } from '../../ovsdb/ovsdb-values.js';
import { formatCidr, networkOf, parseCidr } from '../addresses/ip-address.js';
import { deletion, ROOT_TABLES, type RootTable, rowKey, type WantedRow, whereRow } from './northbound-rows.js';
import { networkOfRow } from './ovn-names.js';
import type { OwnRows } from './own-rows.js';

/** Operations that remove rows of a network. They see its own rows only. */

/** Removes all rows of a network that are not wanted. */
export function surplusOfNetwork(own: OwnRows, rows: readonly WantedRow[]): OvsdbOperation[] {
  const wanted = new Map([...ROOT_TABLES, 'Logical_Switch_Port'].map((table) => [table, new Set<string>()]));
  for (const { table, key } of rows) wanted.get(table)?.add(key);
  const isSurplus = (table: string, key: string): boolean => wanted.get(table)?.has(key) !== true;
  return [...deletions(own, isSurplus), ...transitPorts(own, (port) => isSurplus('Logical_Switch_Port', port))];
}

/** Removes the port groups of ACLs that are not wanted. */
export function surplusOfAcls(own: OwnRows, rows: readonly WantedRow[]): OvsdbOperation[] {
  const isAclGroup = new RegExp(`^${own.names.aclGroup('[0-9]+')}$`);
  const wanted = new Set(rows.filter(({ table }) => table === 'Port_Group').map(({ key }) => key));
  return own
    .entries('Port_Group')
    .filter(([, { name }]) => isAclGroup.test(String(name)) && !wanted.has(String(name)))
    .map(([uuid]) => deletion('Port_Group', uuid));
}

/** Removes the rows and memberships of a port that are not wanted, and the port itself unless it is wanted. */
export function surplusOfPort(own: OwnRows, port: string, wanted: readonly WantedRow[]): OvsdbOperation[] {
  const { names } = own;
  const keysOf = (table: string): ReadonlySet<string> => new Set(wanted.filter((row) => row.table === table).map(({ key }) => key));
  const surplus = (table: string, kind: string): string[] => {
    const [keys, prefix] = [keysOf(table), `${names.row(kind, port)}/`];
    return own.entries(table).flatMap(([uuid, row]) => {
      const key = rowKey(table, row) ?? '';
      return key.startsWith(prefix) && !keys.has(key) ? [uuid] : [];
    });
  };
  const name = own.find('DNS', names.row('dns', port));
  const routes = surplus('Logical_Router_Static_Route', 'route');
  const wantedGroups = keysOf('Port_Group');
  const uuid = own.find('Logical_Switch_Port', port);
  const ports = uuid === undefined ? [] : [uuid];
  return [
    ...(name === undefined || keysOf('DNS').size > 0 ? [] : [deletion('DNS', name)]),
    ...without(own, 'Logical_Router', own.find('Logical_Router', names.router), {
      static_routes: routes,
      nat: [...surplus('NAT', 'proxied'), ...surplus('NAT', 'snat')],
    }),
    ...without(own, 'Logical_Switch', own.anchor, {
      qos_rules: surplus('QoS', 'limit'),
      ports: keysOf('Logical_Switch_Port').has(port) ? [] : ports,
    }),
    ...withoutSources(own, routes),
    ...own
      .entries('Port_Group')
      .filter(([, group]) => !wantedGroups.has(String(group['name'])))
      .flatMap(([group]) => without(own, 'Port_Group', group, { ports })),
  ];
}

/** When a route is removed, the router stops accepting packets from its subnet, unless the network still needs that subnet. */
function withoutSources(own: OwnRows, routes: readonly string[]): OvsdbOperation[] {
  if (routes.length === 0) return [];
  const { names } = own;
  const inward = own
    .entries('Logical_Router_Static_Route')
    .filter(([, row]) => setStrings(row['output_port'])[0] === names.routerInsidePort);
  const prefixes = (isGone: boolean): string[] =>
    inward.filter(([uuid]) => routes.includes(uuid) === isGone).map(([, row]) => String(row['ip_prefix']));
  const subnets = setStrings(own.get('Logical_Router_Port', names.routerInsidePort)?.['networks']).flatMap((text) => parseCidr(text) ?? []);
  const kept = new Set([...prefixes(false), ...subnets.map(networkOf).map(formatCidr)]);
  const mutations = [['addresses', 'delete', ovsdbSet(prefixes(true).filter((prefix) => !kept.has(prefix)))]];
  return ([4, 6] as const)
    .flatMap((family) => own.find('Address_Set', names.addresses(family)) ?? [])
    .map((uuid) => ({ op: 'mutate', table: 'Address_Set', where: whereRow(uuid), mutations }));
}

const deletions = (own: OwnRows, isSurplus: (table: RootTable, key: string) => boolean): OvsdbOperation[] =>
  ROOT_TABLES.flatMap((table) =>
    own
      .entries(table)
      .filter(([, row]) => isSurplus(table, rowKey(table, row) ?? ''))
      .flatMap(([uuid]) => [...(table === 'HA_Chassis_Group' ? unreferred(own, uuid) : []), deletion(table, uuid)]),
  );

/** Our ports on transit switches, which belong to no network. */
const transitPorts = (own: OwnRows, isSurplus: (port: string) => boolean): OvsdbOperation[] =>
  [...own.all.rows('Logical_Switch')]
    .filter(([, { name }]) => networkOfRow(String(name)) === undefined)
    .flatMap(([uuid, row]) => {
      const isGone = (port: string): boolean =>
        own.owns('Logical_Switch_Port', port) && isSurplus(String(own.row('Logical_Switch_Port', port)?.['name']));
      return without(own, 'Logical_Switch', uuid, { ports: referredRows(row['ports']).filter(isGone) });
    });

/** A router port holds on to its chassis group, even if it is deleted with its router. */
const unreferred = (own: OwnRows, group: string): OvsdbOperation[] =>
  own
    .entries('Logical_Router_Port')
    .filter(([, row]) => referredRows(row['ha_chassis_group']).includes(group))
    .map(([uuid]) => ({ op: 'update', table: 'Logical_Router_Port', where: whereRow(uuid), row: { ha_chassis_group: ovsdbSet([]) } }));

function without(
  own: OwnRows,
  table: string,
  uuid: string | undefined,
  members: Readonly<Record<string, readonly string[]>>,
): OvsdbOperation[] {
  const row = own.row(table, uuid) ?? {};
  const mutations = Object.entries(members).flatMap(([column, uuids]) => {
    if (uuids.length === 0) return [];
    const there = new Set(referredRows(row[column]));
    const gone = uuids.filter((member) => there.has(member)).map((member) => ['uuid', member]);
    return gone.length === 0 ? [] : [[column, 'delete', ['set', gone]]];
  });
  return uuid === undefined || mutations.length === 0 ? [] : [{ op: 'mutate', table, where: whereRow(uuid), mutations }];
}
