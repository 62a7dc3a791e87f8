import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { SqlValue } from '../sqlite/connection.js';
import type { Tx, View } from '../store/store.js';

/**
 * Rows of one database in a form that another database can take: keys of other rows are replaced by names, and keys of their
 * own are given when they are inserted. Every column comes along, so what is stored is stored again as it was.
 */
export interface StoredObject {
  readonly table: string;
  readonly columns: Readonly<Record<string, SqlValue>>;
  /** Columns that refer to other objects, with the names of these. */
  readonly names: Readonly<Record<string, readonly string[]>>;
  /** Columns that refer to the member that has it. */
  readonly ofMember: readonly string[];
  readonly parts: readonly StoredObject[];
}

/** Rows that belong to an object, with the column that says to which. */
interface Part {
  readonly table: string;
  readonly owner: string;
  readonly parts?: readonly Part[];
}

const config = (table: string, owner: string): Part => ({ table: `${table}_config`, owner });
const devices = (prefix: string, owner: string, device: string): Part => ({
  table: `${prefix}_devices`,
  owner,
  parts: [config(`${prefix}_devices`, device)],
});

/** Objects that can be taken elsewhere, and everything that goes with them. */
export const OBJECT_PARTS = {
  projects: [config('projects', 'project_id')],
  profiles: [config('profiles', 'profile_id'), devices('profiles', 'profile_id', 'profile_device_id')],
  networks_acls: [config('networks_acls', 'network_acl_id')],
  networks_address_sets: [config('networks_address_sets', 'network_address_set_id')],
  networks_integrations: [config('networks_integrations', 'network_integration_id')],
  networks_zones: [
    config('networks_zones', 'network_zone_id'),
    { table: 'networks_zones_records', owner: 'network_zone_id', parts: [config('networks_zones_records', 'network_zone_record_id')] },
  ],
  networks: [
    config('networks', 'network_id'),
    { table: 'networks_nodes', owner: 'network_id' },
    { table: 'networks_forwards', owner: 'network_id', parts: [config('networks_forwards', 'network_forward_id')] },
    { table: 'networks_load_balancers', owner: 'network_id', parts: [config('networks_load_balancers', 'network_load_balancer_id')] },
    { table: 'networks_peers', owner: 'network_id', parts: [config('networks_peers', 'network_peer_id')] },
  ],
  networks_forwards: [config('networks_forwards', 'network_forward_id')],
  networks_load_balancers: [config('networks_load_balancers', 'network_load_balancer_id')],
  storage_pools: [config('storage_pools', 'storage_pool_id'), { table: 'storage_pools_nodes', owner: 'storage_pool_id' }],
  storage_volumes: [
    config('storage_volumes', 'storage_volume_id'),
    {
      table: 'storage_volumes_snapshots',
      owner: 'storage_volume_id',
      parts: [config('storage_volumes_snapshots', 'storage_volume_snapshot_id')],
    },
    { table: 'storage_volumes_backups', owner: 'storage_volume_id' },
  ],
  storage_buckets: [
    config('storage_buckets', 'storage_bucket_id'),
    { table: 'storage_buckets_keys', owner: 'storage_bucket_id' },
    { table: 'storage_buckets_backups', owner: 'storage_bucket_id' },
  ],
  route_certificates: [],
  former_routes: [],
  applied_sets: [config('applied_sets', 'set_id')],
  images: [
    { table: 'images_properties', owner: 'image_id' },
    { table: 'images_source', owner: 'image_id' },
    { table: 'images_aliases', owner: 'image_id' },
    { table: 'images_profiles', owner: 'image_id' },
    { table: 'images_nodes', owner: 'image_id' },
  ],
  instances: [
    config('instances', 'instance_id'),
    devices('instances', 'instance_id', 'instance_device_id'),
    { table: 'instances_profiles', owner: 'instance_id' },
    {
      table: 'instances_snapshots',
      owner: 'instance_id',
      parts: [
        config('instances_snapshots', 'instance_snapshot_id'),
        devices('instances_snapshots', 'instance_snapshot_id', 'instance_snapshot_device_id'),
      ],
    },
    { table: 'instances_backups', owner: 'instance_id' },
    // A running guest keeps its addresses, so it cannot get new ones.
    { table: 'mesh_ports', owner: 'instance_id' },
  ],
} as const satisfies Readonly<Record<string, readonly Part[]>>;
export type ObjectTable = keyof typeof OBJECT_PARTS;

/** Columns that refer to other objects: how a key is turned into names, and back. */
const REFERENCES: Readonly<Record<string, { readonly names: string; readonly key: string }>> = {
  project_id: { names: 'SELECT json_array(name) AS names FROM projects WHERE id = ?', key: 'SELECT id FROM projects WHERE name = ?' },
  profile_id: {
    names: 'SELECT json_array(o.name, p.name) AS names FROM profiles p JOIN projects o ON o.id = p.project_id WHERE p.id = ?',
    key: 'SELECT p.id FROM profiles p JOIN projects o ON o.id = p.project_id WHERE o.name = ? AND p.name = ?',
  },
  network_id: {
    names: 'SELECT json_array(o.name, n.name) AS names FROM networks n JOIN projects o ON o.id = n.project_id WHERE n.id = ?',
    key: 'SELECT n.id FROM networks n JOIN projects o ON o.id = n.project_id WHERE o.name = ? AND n.name = ?',
  },
  storage_pool_id: {
    names: 'SELECT json_array(name) AS names FROM storage_pools WHERE id = ?',
    key: 'SELECT id FROM storage_pools WHERE name = ?',
  },
};

type Row = Readonly<Record<string, SqlValue>>;
const WITHOUT_KEY: ReadonlySet<string> = new Set(['images_profiles']);

/**
 * @param where Which rows, and what its parameters are.
 * @param nodeId Of the member whose part counts: rows that are about other members are left out.
 */
export function readObjects(
  view: View,
  table: ObjectTable,
  nodeId: number,
  where: { readonly sql: string; readonly params: readonly SqlValue[] } = { sql: '1', params: [] },
): StoredObject[] {
  const rows = view.all<Row>(`SELECT * FROM ${table} WHERE ${where.sql} ORDER BY id`, ...where.params);
  return rows.flatMap((row) => readObject(view, { table, owner: '', parts: OBJECT_PARTS[table] }, row, nodeId));
}

function readObject(view: View, part: Part, row: Row, nodeId: number): StoredObject[] {
  const columns: Record<string, SqlValue> = {};
  const names: Record<string, readonly string[]> = {};
  const ofMember: string[] = [];
  for (const [column, value] of Object.entries(row)) {
    if (column === 'id' || column === part.owner) continue;
    const reference = REFERENCES[column];
    if (column === 'node_id' && value !== null) {
      if (value !== nodeId) return [];
      ofMember.push(column);
    } else if (reference !== undefined && value !== null) {
      const found = view.get<{ names: string }>(reference.names, value);
      invariant(found !== undefined, 'what a row refers to is there');
      names[column] = JSON.parse(found.names) as string[];
    } else columns[column] = value;
  }
  const parts = (part.parts ?? []).flatMap((below) =>
    view
      .all<Row>(`SELECT * FROM ${below.table} WHERE ${below.owner} = ? ORDER BY rowid`, row['id'] ?? null)
      .flatMap((one) => readObject(view, below, one, nodeId)),
  );
  return [{ table: part.table, columns, names, ofMember, parts }];
}

/**
 * Inserts an object with everything below it.
 * @param nodeId The member that has it from now on. @throws Fault `not-found` when something that it refers to is missing
 */
export function insertObject(tx: Tx, object: StoredObject, nodeId: number, owner: Readonly<Record<string, number>> = {}): void {
  const { table, columns, names, ofMember } = object;
  const references = Object.entries(names).map(([column, name]) => [column, keyOf(tx, column, name)] as const);
  const members = ofMember.map((column) => [column, nodeId] as const);
  const row: Record<string, SqlValue> = { ...owner, ...columns, ...Object.fromEntries([...references, ...members]) };
  // Volumes and their snapshots share one range of keys.
  const id = WITHOUT_KEY.has(table) ? 0 : tx.nextId(table === 'storage_volumes_snapshots' ? 'storage_volumes' : table);
  if (id !== 0) row['id'] = id;
  const list = Object.keys(row);
  tx.run(`INSERT INTO ${table} (${list.join(', ')}) VALUES (${list.map(() => '?').join(', ')})`, ...Object.values(row));
  insertParts(tx, object, id, nodeId);
}

/** Everything below an object that is there already. */
export function insertParts(tx: Tx, { table, parts }: StoredObject, id: number, nodeId: number): void {
  for (const part of parts) {
    // An alias may lead to another image by now, and a profile that new instances were to get may be gone.
    if (part.table === 'images_aliases' && isAliasTaken(tx, part)) continue;
    if (part.table === 'images_profiles' && findKey(tx, 'profile_id', part.names['profile_id'] ?? []) === undefined) continue;
    if (part.table === 'mesh_ports' && !isPortFree(tx, part)) continue;
    insertObject(tx, part, nodeId, { [ownerColumn(table, part.table)]: id });
  }
}

export const isSnapshot = ({ table }: StoredObject): boolean => table.endsWith('_snapshots');

/** Snapshots that an object does not have yet. */
export function insertMissingSnapshots(tx: Tx, object: StoredObject, id: number, nodeId: number): void {
  const isMissing = ({ table, columns }: StoredObject): boolean =>
    tx.get(`SELECT 1 FROM ${table} WHERE ${ownerColumn(object.table, table)} = ? AND name = ?`, id, columns['name'] ?? null) === undefined;
  insertParts(tx, { ...object, parts: object.parts.filter((part) => isSnapshot(part) && isMissing(part)) }, id, nodeId);
}

/** Removes what {@link insertParts} inserts. */
export function deleteParts(tx: Tx, table: ObjectTable, id: number): void {
  for (const part of OBJECT_PARTS[table]) tx.run(`DELETE FROM ${part.table} WHERE ${part.owner} = ?`, id);
}

const isAliasTaken = (tx: Tx, { columns, names }: StoredObject): boolean =>
  tx.get(
    'SELECT 1 FROM images_aliases a JOIN projects p ON p.id = a.project_id WHERE p.name = ? AND a.name = ?',
    names['project_id']?.[0] ?? '',
    columns['name'] ?? '',
  ) !== undefined;

/** The store's rule gives new addresses to a NIC whose port is left out. */
function isPortFree(view: View, { columns, names }: StoredObject): boolean {
  const network = findKey(view, 'network_id', names['network_id'] ?? []);
  const values = ['hwaddr', 'ipv4', 'ipv6'].map((column) => columns[column] ?? null);
  const sql = 'SELECT 1 FROM mesh_ports WHERE network_id = ? AND (hwaddr = ? OR ipv4 = ? OR ipv6 = ?)';
  return network !== undefined && view.get(sql, network, ...values) === undefined;
}

const findKey = (view: View, column: string, names: readonly string[]): number | undefined =>
  view.get<{ id: number }>(REFERENCES[column]?.key ?? '', ...names)?.id;

function keyOf(tx: Tx, column: string, names: readonly string[]): number {
  const found = findKey(tx, column, names);
  if (found === undefined) throw new Fault('not-found', `There is no ${column.replace('_id', '').replace('_', ' ')} ${names.join('/')}`);
  return found;
}

const OWNERS: ReadonlyMap<string, string> = new Map(Object.entries(OBJECT_PARTS).flatMap(([table, parts]) => ownersIn(table, parts)));

function ownersIn(table: string, parts: readonly Part[]): [string, string][] {
  return parts.flatMap((part) => [[`${table}/${part.table}`, part.owner], ...ownersIn(part.table, part.parts ?? [])] as [string, string][]);
}

function ownerColumn(table: string, part: string): string {
  const column = OWNERS.get(`${table}/${part}`);
  invariant(column !== undefined, 'parts are below their objects');
  return column;
}
