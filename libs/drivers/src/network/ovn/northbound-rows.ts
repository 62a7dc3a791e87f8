import type { OvsdbOperation } from '../../ovsdb/ovsdb-connection.js';
import { ovsdbSet, referredRows, isSameValue, setStrings, type OvsdbRow, type OvsdbValue } from '../../ovsdb/ovsdb-values.js';

/** A row by its table and its key. */
export interface RowName {
  readonly table: string;
  readonly key: string;
}

/** The wanted state of a row in the northbound database. */
export interface WantedRow {
  readonly table: string;
  readonly key: string;
  readonly columns: Readonly<Record<string, OvsdbValue>>;
  /**
   * What a member with an older version writes instead. It is replaced once after each start of the daemon and otherwise left alone,
   * or the two members would undo each other's change without end.
   */
  readonly tolerated?: Readonly<Record<string, OvsdbValue>>;
  /** Rows that a column refers to: these and no others of ours. */
  readonly refs?: Readonly<Record<string, readonly RowName[]>>;
  /** Rows that a column must refer to, in addition to any others. */
  readonly joins?: Readonly<Record<string, readonly RowName[]>>;
  /** Changes only some columns of the row, and does nothing if the row is missing. */
  readonly isPart?: boolean;
  /** It is a transit switch, which networks share. */
  readonly isTransit?: boolean;
  /** Routes that OVN has learned from other deployments stay. */
  readonly keepsLearned?: boolean;
  /** Strings that a column must contain, in addition to any others. */
  readonly texts?: Readonly<Record<string, readonly string[]>>;
}

/** The copy of the database that changes are computed from. */
export interface KnownRows {
  row(table: string, uuid: string | undefined): OvsdbRow | undefined;
  /** Finds own rows only. */
  find(table: string, key: string): string | undefined;
  findTransit(name: string): string | undefined;
  owns(table: string, uuid: string): boolean;
}

/** Tables whose rows have a name of their own, which no two share. */
export const NAMED: ReadonlySet<string> = new Set([
  'Address_Set',
  'HA_Chassis_Group',
  'Load_Balancer',
  'Logical_Router',
  'Logical_Router_Port',
  'Logical_Switch',
  'Logical_Switch_Port',
  'Port_Group',
]);

/** Rows of these tables stay until they are deleted. Others go with the last row that refers to them. */
export const ROOT_TABLES = [
  'Address_Set',
  'DHCP_Options',
  'DNS',
  'HA_Chassis_Group',
  'Load_Balancer',
  'Logical_Router',
  'Logical_Switch',
  'Port_Group',
  'Static_MAC_Binding',
] as const;

export type RootTable = (typeof ROOT_TABLES)[number];

/** By table and column, the tables of the rows that a list refers to. The operator may add rows to each of these lists. */
const LISTS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  HA_Chassis_Group: { ha_chassis: 'HA_Chassis' },
  Load_Balancer: { health_check: 'Load_Balancer_Health_Check' },
  Logical_Router: {
    ...{ ports: 'Logical_Router_Port', static_routes: 'Logical_Router_Static_Route', policies: 'Logical_Router_Policy' },
    ...{ nat: 'NAT', load_balancer: 'Load_Balancer' },
  },
  Logical_Switch: { ports: 'Logical_Switch_Port', acls: 'ACL', qos_rules: 'QoS', dns_records: 'DNS', load_balancer: 'Load_Balancer' },
  Port_Group: { ports: 'Logical_Switch_Port', acls: 'ACL' },
};

/** The lists whose rows OVSDB deletes together with a row of this table. A port group does not hold its ports. */
export const childTables = (table: string): (readonly [column: string, table: string])[] =>
  Object.entries(LISTS[table] ?? {}).filter(
    ([column, child]) => !ROOT_TABLES.includes(child as RootTable) && !(table === 'Port_Group' && column === 'ports'),
  );

/** In `external_ids` of rows without a name. */
const KEY = 'incus_row';

export function rowKey(table: string, row: OvsdbRow): string | undefined {
  if (NAMED.has(table)) return String(row['name']);
  if (table === 'Static_MAC_Binding') return bindingKey(row);
  return externalId(row, KEY);
}

/** Called for every row of large networks, so it builds no map. */
export function externalId(row: OvsdbRow | undefined, key: string): string | undefined {
  const ids = row?.['external_ids'];
  if (!Array.isArray(ids)) return undefined;
  return (ids[1] as readonly (readonly [string, string])[]).find(([name]) => name === key)?.[1];
}

const bindingKey = (row: OvsdbRow): string => `${String(row['logical_port'])}/${String(row['ip'])}`;

/** A static MAC binding for a router's neighbour. Such rows have neither a name nor `external_ids`. */
export function macBinding(port: string, ip: string, mac: string): WantedRow {
  const columns = { logical_port: port, ip, mac, override_dynamic_mac: true };
  return { table: 'Static_MAC_Binding', key: bindingKey(columns), columns };
}

export const rowName = (table: string, key: string): RowName => ({ table, key });

/** A row that can be found again by its key. */
export function wantedRow(
  table: string,
  key: string,
  columns: Readonly<Record<string, OvsdbValue>>,
  refs?: Readonly<Record<string, readonly RowName[]>>,
): WantedRow {
  const identity: Readonly<Record<string, OvsdbValue>> = NAMED.has(table) ? { name: key } : { external_ids: ['map', [[KEY, key]]] };
  return { table, key, columns: { ...columns, ...identity }, ...(refs === undefined ? {} : { refs }) };
}

/** OVN adds routes to other deployments by itself, and removes them. */
export const isLearned = (row: OvsdbRow | undefined): boolean => externalId(row, 'ic-learned-route') !== undefined;

/** The operations that bring the rows to their wanted state. Empty if they already match. */
export function changesOf(known: KnownRows, wanted: readonly WantedRow[]): OvsdbOperation[] {
  const fresh = new Map<string, string>();
  const name = ({ table, key }: RowName): string => `${table} ${key}`;
  for (const row of wanted)
    if (row.isPart !== true && known.find(row.table, row.key) === undefined) fresh.set(name(row), `row${fresh.size}`);
  const refer = (row: RowName): Reference | undefined => {
    const uuid = known.find(row.table, row.key);
    if (uuid !== undefined) return ['uuid', uuid];
    const label = fresh.get(name(row));
    return label === undefined ? undefined : ['named-uuid', label];
  };
  const references = (names: readonly RowName[]): Reference[] => names.map(refer).filter((reference) => reference !== undefined);
  const operations: OvsdbOperation[] = [];
  for (const row of wanted) {
    const uuid = row.isTransit === true ? known.findTransit(row.key) : known.find(row.table, row.key);
    if (uuid !== undefined) {
      const present = known.row(row.table, uuid) ?? {};
      const isKept = (column: string, id: string): boolean => {
        const table = LISTS[row.table]?.[column];
        if (table === undefined) return false;
        return isLearned(known.row(table, id)) ? row.keepsLearned === true : !known.owns(table, id);
      };
      operations.push(...updatesOf(row, { uuid, present, references, isKept }), ...textsMissing(row, uuid, present));
      continue;
    }
    const label = fresh.get(name(row));
    if (label === undefined) continue;
    const members = Object.entries({ ...row.refs, ...row.joins }).map(([column, names]) => [column, ovsdbSet(references(names))]);
    operations.push({ op: 'insert', table: row.table, 'uuid-name': label, row: { ...row.columns, ...Object.fromEntries(members) } });
  }
  return operations;
}

type Reference = readonly ['uuid', string] | readonly ['named-uuid', string];

function updatesOf(
  { table, columns, tolerated, refs = {}, joins = {} }: WantedRow,
  {
    uuid,
    present,
    references,
    isKept,
  }: {
    readonly uuid: string;
    readonly present: OvsdbRow;
    readonly references: (names: readonly RowName[]) => readonly Reference[];
    /** Whether a row that is not wanted stays. */
    readonly isKept: (column: string, id: string) => boolean;
  },
): OvsdbOperation[] {
  const where = whereRow(uuid);
  const isTolerated = (column: string): boolean => tolerated?.[column] !== undefined && isSameValue(present[column], tolerated[column]);
  const changed = Object.entries(columns).filter(([column, value]) => !isSameValue(present[column], value) && !isTolerated(column));
  const mutations: unknown[] = [];
  const compare = (column: string, names: readonly RowName[], isAll: boolean): void => {
    const members = referredRows(present[column]);
    // Adding one port must not scan all other ports for each column.
    const there = isAll ? new Set(members) : undefined;
    const isThere = (id: string): boolean => there?.delete(id) ?? members.includes(id);
    const added = references(names).filter(([kind, id]) => kind === 'named-uuid' || !isThere(id));
    const surplus = [...(there ?? [])].filter((id) => !isKept(column, id));
    if (surplus.length > 0) mutations.push([column, 'delete', ovsdbSet(surplus.map((id) => ['uuid', id]))]);
    if (added.length > 0) mutations.push([column, 'insert', ovsdbSet(added)]);
  };
  for (const [column, names] of Object.entries(refs)) compare(column, names, true);
  for (const [column, names] of Object.entries(joins)) compare(column, names, false);
  return [
    ...(changed.length === 0 ? [] : [{ op: 'update', table, where, row: Object.fromEntries(changed) }]),
    ...(mutations.length === 0 ? [] : [{ op: 'mutate', table, where, mutations }]),
  ];
}

function textsMissing({ table, texts }: WantedRow, uuid: string, present: OvsdbRow): OvsdbOperation[] {
  if (texts === undefined) return [];
  const mutations = Object.entries(texts).flatMap(([column, wanted]) => {
    const there = new Set(setStrings(present[column]));
    const missing = wanted.filter((text) => !there.has(text));
    return missing.length === 0 ? [] : [[column, 'insert', ovsdbSet(missing)]];
  });
  return mutations.length === 0 ? [] : [{ op: 'mutate', table, where: whereRow(uuid), mutations }];
}

export const whereRow = (uuid: string) => [['_uuid', '==', ['uuid', uuid]]] as const;

/** Deletes a row of one of the {@link ROOT_TABLES}. */
export const deletion = (table: string, uuid: string): OvsdbOperation => ({ op: 'delete', table, where: whereRow(uuid) });
