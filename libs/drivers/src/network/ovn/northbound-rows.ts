import type { OvsdbOperation } from '../../ovsdb/ovsdb-connection.js';
import { mapEntries, ovsdbSet, referredRows, isSameValue, setStrings, type OvsdbRow, type OvsdbValue } from '../../ovsdb/ovsdb-values.js';

/** A row by its table and its key. */
export interface RowName {
  readonly table: string;
  readonly key: string;
}

/** A row of the northbound database as it is to be. */
export interface WantedRow {
  readonly table: string;
  readonly key: string;
  readonly columns: Readonly<Record<string, OvsdbValue>>;
  /**
   * What a member with an older version writes instead. It is replaced once after each start of the daemon and otherwise left alone,
   * or the two members would undo each other's change without end.
   */
  readonly tolerated?: Readonly<Record<string, OvsdbValue>>;
  /** Rows that a column refers to: these and no others. */
  readonly refs?: Readonly<Record<string, readonly RowName[]>>;
  /** Rows that a column refers to among others. */
  readonly joins?: Readonly<Record<string, readonly RowName[]>>;
  /** Nothing is done where the row does not exist. */
  readonly isPart?: boolean;
  /** Routes that OVN has learned from other deployments stay. */
  readonly keepsLearned?: boolean;
  /** Texts that a column has among others. */
  readonly texts?: Readonly<Record<string, readonly string[]>>;
}

/** The copy of the database that changes are computed from. */
export interface KnownRows {
  rows(table: string): ReadonlyMap<string, OvsdbRow>;
  row(table: string, uuid: string | undefined): OvsdbRow | undefined;
  find(table: string, key: string): string | undefined;
}

/** Tables whose rows have a name of their own, which no two share. */
const NAMED = new Set([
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

/** In `external_ids` of rows without a name. */
const KEY = 'incus_row';

export function rowKey(table: string, row: OvsdbRow): string | undefined {
  if (NAMED.has(table)) return String(row['name']);
  if (table === 'Static_MAC_Binding') return bindingKey(row);
  const ids = row['external_ids'];
  if (!Array.isArray(ids)) return undefined;
  // Asked for every row of large networks: no map is made of it.
  const pair = (ids[1] as readonly (readonly [string, string])[]).find(([name]) => name === KEY);
  return pair?.[1];
}

const bindingKey = (row: OvsdbRow): string => `${String(row['logical_port'])}/${String(row['ip'])}`;

/** The fixed MAC address of a router's neighbour. Such rows have neither a name nor notes. */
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
const isLearned = (row: OvsdbRow | undefined): boolean => mapEntries(row?.['external_ids'])['ic-learned-route'] !== undefined;

/** The operations that make the rows be as they are wanted. Empty: they are. */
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
    const uuid = known.find(row.table, row.key);
    if (uuid !== undefined) {
      const present = known.row(row.table, uuid) ?? {};
      const isKept = (id: string): boolean => row.keepsLearned === true && isLearned(known.row('Logical_Router_Static_Route', id));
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
    readonly isKept: (id: string) => boolean;
  },
): OvsdbOperation[] {
  const where = [['_uuid', '==', ['uuid', uuid]]];
  const isTolerated = (column: string): boolean => tolerated?.[column] !== undefined && isSameValue(present[column], tolerated[column]);
  const changed = Object.entries(columns).filter(([column, value]) => !isSameValue(present[column], value) && !isTolerated(column));
  const mutations: unknown[] = [];
  const compare = (column: string, names: readonly RowName[], isAll: boolean): void => {
    const members = referredRows(present[column]);
    // One more port must not cost a look at all others for each column.
    const there = isAll ? new Set(members) : undefined;
    const isThere = (id: string): boolean => there?.delete(id) ?? members.includes(id);
    const added = references(names).filter(([kind, id]) => kind === 'named-uuid' || !isThere(id));
    const surplus = [...(there ?? [])].filter((id) => !isKept(id));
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
  return mutations.length === 0 ? [] : [{ op: 'mutate', table, where: [['_uuid', '==', ['uuid', uuid]]], mutations }];
}

/** Deletes a row of one of the {@link ROOT_TABLES}. */
export const deletion = (table: string, uuid: string): OvsdbOperation => ({
  op: 'delete',
  table,
  where: [['_uuid', '==', ['uuid', uuid]]],
});

const REVISION = 'incus_revision';

/**
 * Lets a transaction succeed only if nobody changed the network since it was computed: each change of a network counts up a
 * number on its switch.
 * @param owner Whose network it is, for the search for leftovers.
 */
export function guarded(
  known: KnownRows,
  { switchName, owner }: { readonly switchName: string; readonly owner: string },
  operations: readonly OvsdbOperation[],
): OvsdbOperation[] {
  if (operations.length === 0) return [];
  const table = 'Logical_Switch';
  const uuid = known.find(table, switchName);
  const present = known.row(table, uuid);
  const next = (text: string | undefined): OvsdbValue => [
    'map',
    Object.entries({ incus_owner: owner, [REVISION]: String(Number(text ?? 0) + 1) }),
  ];
  if (uuid === undefined || present === undefined) {
    const isAbsent = { op: 'wait', timeout: 0, table, where: [['name', '==', switchName]], columns: ['name'], until: '==', rows: [] };
    return [
      isAbsent,
      ...operations.map((operation) => {
        const row = operation['row'] as OvsdbRow | undefined;
        if (operation.op !== 'insert' || operation['table'] !== table || row?.['name'] !== switchName) return operation;
        return { ...operation, row: { ...row, external_ids: next(undefined) } };
      }),
    ];
  }
  const ids = present['external_ids'] ?? ['map', []];
  const where = [['_uuid', '==', ['uuid', uuid]]];
  return [
    { op: 'wait', timeout: 0, table, where, columns: ['external_ids'], until: '==', rows: [{ external_ids: ids }] },
    ...operations,
    { op: 'update', table, where, row: { external_ids: next(mapEntries(ids)[REVISION]) } },
  ];
}

/** Whose network a switch is. */
export const ownerOf = (row: OvsdbRow): string | undefined => mapEntries(row['external_ids'])['incus_owner'];
