import { conflict } from '@incus/base/fault.js';
import { MESH_NETWORK_TYPE } from '@incus/api/networks/network-types.js';
import { quote } from '@incus/api/values/go-text.js';
import { storesFormerRoutes } from '../repositories/ingress/former-routes.repository.js';
import { listStoragePools, type StoragePoolRecord } from '../repositories/storage/storage-pools.repository.js';
import type { Store, Tx, View } from '../store/store.js';
import {
  deleteParts,
  insertMissingSnapshots,
  insertObject,
  insertParts,
  isSnapshot,
  type ObjectTable,
  readObjects,
  type StoredObject,
} from './stored-objects.js';
import { refuseWitness } from '../repositories/cluster/witnesses.js';
import { HOST_DATA_KEY } from '../repositories/stacks/stack-member.repository.js';

/** What lies on a member, and what its database has that this needs. */
export interface MemberContent {
  /** Projects, profiles, networks and pools, in the order in which they can be made. */
  readonly surroundings: readonly StoredObject[];
  /** Images, volumes, buckets, instances, forwards and load balancers, in the order in which they can be made. */
  readonly own: readonly StoredObject[];
}

const OWN_IMAGES = 'id IN (SELECT image_id FROM images_nodes WHERE node_id = ?)';

/** SQL that selects what belongs to one member alone. @param sharedPools IDs of the pools that all members see. */
function ownedBy(sharedPools: readonly number[]): Record<'pools' | 'instances' | 'volumes' | 'projects', string> {
  const shared = `(${sharedPools.join(', ')})`;
  // A different member may have started these instances by now.
  const onSharedPool = `SELECT 1 FROM storage_volumes v WHERE v.project_id = instances.project_id AND v.name = instances.name
    AND v.type IN (0, 3) AND v.storage_pool_id IN ${shared}`;
  const instances = `node_id = ? AND NOT EXISTS (${onSharedPool})`;
  const volumes = `node_id = ? AND storage_pool_id NOT IN ${shared}`;
  return {
    pools: `id IN (SELECT storage_pool_id FROM storage_pools_nodes WHERE node_id = ?) AND id NOT IN ${shared}`,
    instances,
    volumes,
    // The default project, and those in which the member has something.
    projects: `SELECT id FROM projects WHERE name = 'default' UNION SELECT project_id FROM instances WHERE ${instances}
      UNION SELECT project_id FROM storage_volumes WHERE ${volumes} UNION SELECT project_id FROM images WHERE ${OWN_IMAGES}
      UNION SELECT project_id FROM storage_buckets WHERE node_id = ?`,
  };
}

const reader =
  (view: View, nodeId: number) =>
  (table: ObjectTable, sql: string): StoredObject[] =>
    readObjects(view, table, nodeId, { sql, params: Array.from(sql.matchAll(/\?/g), () => nodeId) });

/** Of a server in no cluster, for the one that it joins: that has the surroundings. Nobody else has what lies on its shared pools. */
export function readServerContent(view: View, nodeId: number): Pick<MemberContent, 'own'> {
  const read = reader(view, nodeId);
  return {
    own: [
      ...read('images', OWN_IMAGES),
      // Before the instances, whose routes would cause orders. The cluster has its own CA.
      ...read('route_certificates', "source <> 'cluster' AND project_id IN (SELECT project_id FROM instances)"),
      ...(['storage_volumes', 'storage_buckets', 'instances', 'networks_forwards', 'networks_load_balancers'] as const).flatMap((table) =>
        read(table, '1'),
      ),
      ...(storesFormerRoutes(view) ? read('former_routes', 'project_id IN (SELECT project_id FROM instances)') : []),
      ...read('applied_sets', 'project_id IN (SELECT project_id FROM instances)').map(withoutHistory),
    ],
  };
}

/** Checkpoints, waiting forwards and the member of host paths name their objects by IDs, which the cluster gives anew. */
const withoutHistory = (stack: StoredObject): StoredObject => ({
  ...stack,
  columns: { ...stack.columns, operation: '', checkpoints: '{}' },
  ofMember: [],
  parts: stack.parts.filter(({ columns }) => columns['key'] !== 'volatile.forwards' && columns['key'] !== HOST_DATA_KEY),
});

/**
 * Of a member that leaves its cluster. What lies on pools that several members share stays with the cluster.
 * @param nodeId The member's key in this database.
 */
export function readMemberContent(view: View, nodeId: number, isShared: (pool: StoragePoolRecord) => boolean): MemberContent {
  const owned = ownedBy(
    listStoragePools(view, nodeId)
      .filter(isShared)
      .map(({ id }) => id),
  );
  const read = reader(view, nodeId);
  const inOwnProject = `project_id IN (${owned.projects})`;
  return {
    surroundings: [
      ...read('projects', `id IN (${owned.projects})`),
      ...read(
        'profiles',
        `${inOwnProject} AND (name = 'default' OR id IN (SELECT profile_id FROM instances_profiles WHERE instance_id IN (SELECT id FROM instances WHERE ${owned.instances})))`,
      ),
      ...read('networks_integrations', '1'),
      ...read('networks_zones', inOwnProject),
      ...read('networks_address_sets', inOwnProject),
      ...read('networks_acls', inOwnProject),
      ...read('networks', `${inOwnProject} AND id IN (SELECT network_id FROM networks_nodes WHERE node_id = ?)`).map(withoutMeshListeners),
      ...read('storage_pools', owned.pools),
    ],
    own: [
      ...read('images', OWN_IMAGES),
      ...read('storage_volumes', owned.volumes),
      ...read('storage_buckets', 'node_id = ?'),
      ...read('instances', owned.instances),
    ],
  };
}

/** They stay with the cluster. A server that has left would take their floating addresses during a takeover, and never give them back. */
function withoutMeshListeners(network: StoredObject): StoredObject {
  if (network.columns['type'] !== MESH_NETWORK_TYPE.code) return network;
  return { ...network, parts: network.parts.filter(({ columns }) => columns['listen_address'] === undefined) };
}

/** Puts projects, profiles, networks and pools into a database that is to be a member's own. What has the same name is replaced. */
export async function putSurroundings(store: Store, { surroundings }: MemberContent, nodeId: number): Promise<void> {
  await inBatches(store, surroundings, (tx, object) => {
    const id = keyOf(tx, object);
    if (id === undefined) return insertObject(tx, object, nodeId);
    deleteParts(tx, object.table as ObjectTable, id);
    insertParts(tx, object, id, nodeId);
  });
}

/**
 * Makes the rows of what lies on a member. What the member has already stays as it is: after an interruption it can be done again.
 * @throws Fault `conflict` when another member has an instance of that name, `not-found` when a project, profile or pool is missing
 */
export function putOwnContent(store: Store, { own }: Pick<MemberContent, 'own'>, nodeId: number): Promise<void> {
  return inBatches(store, own, (tx, object) => {
    refuseWitness(tx, nodeId, 'instances, volumes or images');
    const id = keyOf(tx, object, nodeId);
    if (id === undefined) return insertObject(tx, object, nodeId);
    if (object.table === 'instances' && tx.get('SELECT 1 FROM instances WHERE id = ? AND node_id = ?', id, nodeId) === undefined)
      throw conflict(`The cluster has an instance ${quote(String(object.columns['name']))} by now`);
    insertMissingSnapshots(tx, object, id, nodeId);
    // The same image may be on other members.
    if (object.table === 'images' && !isImageOn(tx, id, nodeId))
      tx.run('INSERT INTO images_nodes (id, image_id, node_id) VALUES (?, ?, ?)', tx.nextId('images_nodes'), id, nodeId);
  });
}

const isImageOn = (view: View, id: number, nodeId: number): boolean =>
  view.get('SELECT 1 FROM images_nodes WHERE image_id = ? AND node_id = ?', id, nodeId) !== undefined;

/** Columns that tell objects apart, where it is not `name`. */
const NAMES: Readonly<Record<string, string>> = {
  images: 'fingerprint',
  route_certificates: 'fingerprint',
  former_routes: 'host',
  networks_forwards: 'listen_address',
  networks_load_balancers: 'listen_address',
};

/** Of the object that has the same name. Volumes, buckets and forwards of other members are others. */
function keyOf(view: View, { table, columns, names }: StoredObject, nodeId = 0): number | undefined {
  const name = NAMES[table] ?? 'name';
  const wanted = [columns[name] ?? null];
  let sql = `SELECT id FROM ${table} WHERE ${name} = ?`;
  if (names['project_id'] !== undefined && table !== 'networks_zones') {
    sql += ' AND project_id = (SELECT id FROM projects WHERE name = ?)';
    wanted.push(names['project_id'][0] ?? '');
  }
  if (table === 'former_routes') {
    sql += ' AND path = ?';
    wanted.push(columns['path'] ?? null);
  }
  if (table === 'storage_volumes') {
    sql += ' AND storage_pool_id = (SELECT id FROM storage_pools WHERE name = ?) AND type = ? AND node_id IS ?';
    wanted.push(names['storage_pool_id']?.[0] ?? '', columns['type'] ?? null, nodeId);
  }
  if (table === 'storage_buckets') {
    sql += ' AND storage_pool_id = (SELECT id FROM storage_pools WHERE name = ?) AND (node_id IS NULL OR node_id = ?)';
    wanted.push(names['storage_pool_id']?.[0] ?? '', nodeId);
  }
  if (names['network_id'] !== undefined) {
    sql += ' AND network_id = (SELECT n.id FROM networks n JOIN projects o ON o.id = n.project_id WHERE o.name = ? AND n.name = ?)';
    wanted.push(...names['network_id']);
  }
  if (table === 'networks_forwards') {
    sql += ' AND (node_id IS NULL OR node_id = ?)';
    wanted.push(nodeId);
  }
  return view.get<{ id: number }>(sql, ...wanted)?.id;
}

/** The log takes 4 MiB at once; each row is in it with its statement, and with its keys by name. */
const BATCH_BYTES = 1024 * 1024;
const ROW_BYTES = 600;

async function inBatches(store: Store, whole: readonly StoredObject[], put: (tx: Tx, object: StoredObject) => void): Promise<void> {
  const objects = whole.flatMap(inSteps);
  for (let from = 0; from < objects.length;) {
    let to = from;
    for (let bytes = 0; to < objects.length && (to === from || bytes < BATCH_BYTES); to++) bytes += bytesOf(objects[to]);
    const batch = objects.slice(from, to);
    await store.transaction(async (tx) => {
      for (const object of batch) put(tx, object);
    });
    from = to;
  }
}

/** What has many snapshots is put in several steps: the first has everything else, the others only snapshots. */
function inSteps(object: StoredObject): StoredObject[] {
  const steps: StoredObject[] = [];
  let parts = object.parts.filter((part) => !isSnapshot(part));
  let bytes = bytesOf({ ...object, parts });
  for (const snapshot of object.parts.filter(isSnapshot)) {
    const more = bytesOf(snapshot);
    if (bytes + more > BATCH_BYTES) {
      steps.push({ ...object, parts });
      [parts, bytes] = [[], bytesOf({ ...object, parts: [] })];
    }
    parts.push(snapshot);
    bytes += more;
  }
  return [...steps, { ...object, parts }];
}

function bytesOf(object: StoredObject | undefined): number {
  if (object === undefined) return 0;
  const { columns, parts } = object;
  return ROW_BYTES + 2 * JSON.stringify(columns).length + parts.reduce((sum, part) => sum + bytesOf(part), 0);
}
