import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { WITNESS_ROLE } from '@incus/api/cluster/witness.js';
import { quote } from '@incus/api/values/go-text.js';
import { remembered } from '../../store/remembered.js';
import type { Tx, View } from '../../store/store.js';
import { isWitness, refuseWitness, WITNESS_ROLE_NUMBER } from './witnesses.js';
import { replicasOn } from '../replication/replicas.repository.js';
import { IS_SHARED } from '../storage/storage-volume-rows.js';
import { listBuckets } from '../storage/storage-bucket-rows.js';
import { keepLastingWarnings } from '../server/warnings.repository.js';
import { followRename } from '../core/followed-renames.js';
import { NOT_KEPT_READY } from '../instances/kept-ready.repository.js';

/** Numbers in the `state` column, as Incus has them. A pending member is joining: nobody is shown it yet. */
export const NODE_STATES = { created: 0, pending: 1, evacuated: 2, evacuating: 3, restoring: 4 } as const;
export type NodeState = keyof typeof NODE_STATES;
const stateOf = (number: number): NodeState =>
  (Object.entries(NODE_STATES).find(([, one]) => one === number)?.[0] as NodeState | undefined) ?? 'created';

/** Roles that operators give, as Incus numbers them; those of the database follow from the log's membership. */
export const NODE_ROLES: Readonly<Record<string, number>> = { 'event-hub': 1, 'ovn-chassis': 2, [WITNESS_ROLE]: WITNESS_ROLE_NUMBER };

export interface NodeIdentity {
  /** In the log's membership. */
  readonly member: string;
  /** `host:port` at which the log's other members reach it. */
  readonly raftAddress: string;
  /** Lower-case hex SHA-256 of its certificate. */
  readonly fingerprint: string;
  /** PEM. */
  readonly certificate: string;
}

export interface NodeRecord {
  readonly id: number;
  readonly name: string;
  readonly description: string;
  /** `host:port` of its API. */
  readonly address: string;
  readonly state: NodeState;
  readonly arch: number;
  readonly schema: number;
  readonly apiExtensions: number;
  readonly failureDomain: string;
  readonly roles: readonly string[];
  readonly groups: readonly string[];
  readonly config: Readonly<Record<string, string>>;
  /** Undefined: it never was in a cluster. */
  readonly identity: NodeIdentity | undefined;
}

interface Row {
  readonly id: number;
  readonly name: string;
  readonly description: string;
  readonly address: string;
  readonly state: number;
  readonly arch: number;
  readonly schema: number;
  readonly api_extensions: number;
  readonly domain: string | null;
  readonly roles: string;
  readonly groups: string;
  readonly config: string;
  readonly member: string | null;
  readonly raft_address: string | null;
  readonly fingerprint: string | null;
  readonly certificate: string | null;
}

const SELECT = `SELECT n.id, n.name, n.description, n.address, n.state, n.arch, n.schema, n.api_extensions, d.name AS domain,
  (SELECT json_group_array(role) FROM (SELECT role FROM nodes_roles WHERE node_id = n.id ORDER BY role)) AS roles,
  (SELECT json_group_array(name) FROM (SELECT g.name FROM nodes_cluster_groups ng JOIN cluster_groups g ON g.id = ng.group_id WHERE ng.node_id = n.id ORDER BY g.name)) AS groups,
  (SELECT json_group_object(key, value) FROM (SELECT key, value FROM nodes_config WHERE node_id = n.id ORDER BY key)) AS config,
  i.member, i.raft_address, i.fingerprint, i.certificate
  FROM nodes n LEFT JOIN nodes_failure_domains d ON d.id = n.failure_domain_id LEFT JOIN nodes_identities i ON i.node_id = n.id`;

function record(row: Row): NodeRecord {
  const roles = JSON.parse(row.roles) as number[];
  return {
    id: row.id,
    name: row.name,
    description: row.description,
    address: row.address,
    state: stateOf(row.state),
    arch: row.arch,
    schema: row.schema,
    apiExtensions: row.api_extensions,
    failureDomain: row.domain ?? 'default',
    roles: Object.keys(NODE_ROLES).filter((role) => roles.includes(NODE_ROLES[role] ?? -1)),
    groups: JSON.parse(row.groups) as string[],
    config: JSON.parse(row.config) as Record<string, string>,
    identity:
      row.member === null
        ? undefined
        : {
            member: row.member,
            raftAddress: row.raft_address ?? '',
            fingerprint: row.fingerprint ?? '',
            certificate: row.certificate ?? '',
          },
  };
}

export const listNodes = (view: View): NodeRecord[] => view.all<Row>(`${SELECT} ORDER BY n.id`).map(record);
/** As this replica has them: for what looks again and again. */
export const nodesNow = remembered((view): readonly NodeRecord[] => listNodes(view));

/** The full members that hold pools, networks, images and instances: all but the witnesses. */
export const listServers = (view: View): NodeRecord[] => listNodes(view).filter((node) => node.state !== 'pending' && !isWitness(node));

export function findNode(view: View, name: string): NodeRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE n.name = ?`, name);
  return row === undefined ? undefined : record(row);
}

/** @throws Fault `not-found` */
export function getNode(view: View, name: string): NodeRecord {
  const node = findNode(view, name);
  if (node === undefined || node.state === 'pending') throw notFound('Cluster member not found', coded('missing cluster member'));
  return node;
}

export function findNodeOfMember(view: View, member: string): NodeRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE i.member = ?`, member);
  return row === undefined ? undefined : record(row);
}

export function findNodeById(view: View, id: number): NodeRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE n.id = ?`, id);
  return row === undefined ? undefined : record(row);
}

/** The first member takes the place of the lonely one: everything that it owned stays its own. */
export function becomeFirstNode(tx: Tx, id: number, node: Omit<JoiningNode, 'identity'>, identity: NodeIdentity): void {
  const { name, address, arch, schema, apiExtensions } = node;
  tx.run(
    'UPDATE nodes SET name = ?, address = ?, arch = ?, schema = ?, api_extensions = ? WHERE id = ?',
    name,
    address,
    arch,
    schema,
    apiExtensions,
    id,
  );
  writeIdentity(tx, id, identity);
}

export interface JoiningNode {
  readonly name: string;
  readonly address: string;
  readonly arch: number;
  readonly schema: number;
  readonly apiExtensions: number;
  readonly identity: NodeIdentity;
  readonly isWitness?: boolean;
}

/** @returns Its id. @throws Fault `conflict` when name, address or certificate is somebody's. */
export function insertJoiningNode(tx: Tx, node: JoiningNode): number {
  const taken = tx.get<{ name: string }>('SELECT name FROM nodes WHERE name = ? OR address = ?', node.name, node.address);
  if (taken !== undefined)
    throw new Fault(
      'conflict',
      taken.name === node.name
        ? `The cluster already has a member with name: ${node.name}`
        : `The cluster already has a member with address: ${node.address}`,
    );
  if (tx.get('SELECT 1 FROM nodes_identities WHERE fingerprint = ?', node.identity.fingerprint) !== undefined)
    throw new Fault('conflict', "The cluster already has a member with this server's certificate");
  const id = tx.nextId('nodes');
  tx.run(
    "INSERT INTO nodes (id, name, description, address, schema, api_extensions, state, arch) VALUES (?, ?, '', ?, ?, ?, ?, ?)",
    id,
    node.name,
    node.address,
    node.schema,
    node.apiExtensions,
    NODE_STATES.pending,
    node.arch,
  );
  writeIdentity(tx, id, node.identity);
  if (node.isWitness === true) tx.run('INSERT INTO nodes_roles (node_id, role) VALUES (?, ?)', id, WITNESS_ROLE_NUMBER);
  return id;
}

/** From now on it is a full member; a server is in the default group. @throws Fault `conflict` when it is not expected any more. */
export function completeJoin(tx: Tx, id: number): void {
  const node = findNodeById(tx, id);
  if (node?.state !== 'pending') throw conflict('The cluster has given this server up: it was silent for too long');
  setNodeState(tx, id, 'created');
  if (isWitness(node)) return;
  tx.run("INSERT INTO nodes_cluster_groups (node_id, group_id) SELECT ?, id FROM cluster_groups WHERE name = 'default'", id);
}

export const setNodeState = (tx: Tx, id: number, state: NodeState): void =>
  void tx.run('UPDATE nodes SET state = ? WHERE id = ?', NODE_STATES[state], id);

/** A part of {@link deleteNode}, for a member with more instances than one transaction holds. It skips those that are elsewhere. */
export function deleteInstancesOf(tx: Tx, nodeId: number, ids: readonly number[]): void {
  for (const id of ids) {
    const sql = 'SELECT project_id AS projectId, name FROM instances WHERE id = ? AND node_id = ?';
    const row = tx.get<{ projectId: number; name: string }>(sql, id, nodeId);
    if (row === undefined) continue;
    tx.run('DELETE FROM instances WHERE id = ?', id);
    tx.run(
      'DELETE FROM storage_volumes WHERE project_id = ? AND name = ? AND type IN (0, 3) AND +node_id = ?',
      row.projectId,
      row.name,
      nodeId,
    );
  }
}

/** Everything that only makes sense on it goes with it, its entry in the trust store and images that nobody else has included. */
export function deleteNode(tx: Tx, id: number): void {
  forgetCertificate(tx, id);
  tx.run(`DELETE FROM images WHERE id IN (${ONLY_ON_NODE})`, id);
  keepLastingWarnings(tx, id);
  tx.run('DELETE FROM nodes WHERE id = ?', id);
}

export function renameNode(tx: Tx, id: number, name: string): void {
  followRename(tx, { kind: 'member', before: findNodeById(tx, id)?.name ?? name, after: name });
  tx.run('UPDATE nodes SET name = ? WHERE id = ?', name, id);
  tx.run(
    'UPDATE certificates SET name = ? WHERE type = ? AND fingerprint IN (SELECT fingerprint FROM nodes_identities WHERE node_id = ?)',
    name,
    MEMBER_CERTIFICATE,
    id,
  );
}

/** Members are in the trust store as Incus has them: for those who look. Who they are is decided by their identities. */
const MEMBER_CERTIFICATE = 2;

const forgetCertificate = (tx: Tx, id: number): void =>
  void tx.run(
    'DELETE FROM certificates WHERE type = ? AND fingerprint IN (SELECT fingerprint FROM nodes_identities WHERE node_id = ?)',
    MEMBER_CERTIFICATE,
    id,
  );

/** Where a member is reached has changed. */
export function moveNode(tx: Tx, id: number, { address, raftAddress }: { readonly address: string; readonly raftAddress: string }): void {
  tx.run('UPDATE nodes SET address = ? WHERE id = ?', address, id);
  tx.run('UPDATE nodes_identities SET raft_address = ? WHERE node_id = ?', raftAddress, id);
}

/** These are out of the log for good: nobody listens to them, whoever joins later neither. Their rows stay for the operator. */
export function forgetIdentities(tx: Tx, members: readonly string[]): void {
  for (const member of members) {
    const node = findNodeOfMember(tx, member);
    if (node === undefined) continue;
    forgetCertificate(tx, node.id);
    tx.run('DELETE FROM nodes_identities WHERE node_id = ?', node.id);
  }
}

export interface NodeContent {
  readonly description: string;
  readonly failureDomain: string;
  readonly roles: readonly string[];
  readonly groups: readonly string[];
  readonly config: Readonly<Record<string, string>>;
}

function checkWitness(view: View, id: number, content: NodeContent): void {
  const node = findNodeById(view, id);
  if (node !== undefined && isWitness(node) !== isWitness(content))
    throw invalid(
      `The "witness" role of member ${quote(node.name)} cannot be ${isWitness(node) ? 'dropped' : 'added'}: it is chosen at the join. Remove the member and let it join again`,
    );
  if (content.roles.includes('ovn-chassis')) refuseWitness(view, id, 'OVN gateways');
  if (content.groups.length > 0) refuseWitness(view, id, 'instances, so it cannot be in a cluster group');
}

/** @throws Fault `not-found` for a group that does not exist, `invalid` for a change of the witness role or one that it excludes. */
export function updateNode(tx: Tx, id: number, content: NodeContent): void {
  checkWitness(tx, id, content);
  tx.run(
    'UPDATE nodes SET description = ?, failure_domain_id = ? WHERE id = ?',
    content.description,
    failureDomain(tx, content.failureDomain),
    id,
  );
  tx.run('DELETE FROM nodes_failure_domains WHERE id NOT IN (SELECT failure_domain_id FROM nodes WHERE failure_domain_id IS NOT NULL)');
  tx.run('DELETE FROM nodes_roles WHERE node_id = ?', id);
  for (const role of content.roles) {
    const number = NODE_ROLES[role];
    if (number !== undefined) tx.run('INSERT INTO nodes_roles (node_id, role) VALUES (?, ?)', id, number);
  }
  tx.run('DELETE FROM nodes_config WHERE node_id = ?', id);
  for (const [key, value] of Object.entries(content.config))
    tx.run('INSERT INTO nodes_config (node_id, key, value) VALUES (?, ?, ?)', id, key, value);
  tx.run('DELETE FROM nodes_cluster_groups WHERE node_id = ?', id);
  for (const group of content.groups) {
    const found = tx.get<{ id: number }>('SELECT id FROM cluster_groups WHERE name = ?', group);
    if (found === undefined) throw notFound('Cluster group not found', coded('missing cluster group'));
    tx.run('INSERT INTO nodes_cluster_groups (node_id, group_id) VALUES (?, ?)', id, found.id);
  }
}

function failureDomain(tx: Tx, name: string): number | null {
  if (name === 'default' || name === '') return null;
  const found = tx.get<{ id: number }>('SELECT id FROM nodes_failure_domains WHERE name = ?', name);
  if (found !== undefined) return found.id;
  const id = tx.nextId('nodes_failure_domains');
  tx.run('INSERT INTO nodes_failure_domains (id, name) VALUES (?, ?)', id, name);
  return id;
}

/** Images whose files no other member has. */
export const ONLY_ON_NODE =
  'SELECT image_id FROM images_nodes a WHERE node_id = ? AND NOT EXISTS (SELECT 1 FROM images_nodes b WHERE b.image_id = a.image_id AND b.node_id <> a.node_id)';

/** The fingerprints of {@link ONLY_ON_NODE}. */
export const imagesOnlyOn = (view: View, nodeId: number): string[] =>
  view
    .all<{ fingerprint: string }>(`SELECT DISTINCT fingerprint FROM images WHERE id IN (${ONLY_ON_NODE}) ORDER BY fingerprint`, nodeId)
    .map(({ fingerprint }) => fingerprint);

export const UNSAVED_DATA = 'data from a failover or a move that is not saved yet';

/** What keeps a member from being removed without force. */
export function isNodeInUse(view: View, id: number): string | undefined {
  const has = (sql: string): boolean => view.get(sql, id) !== undefined;
  if (has(`SELECT 1 FROM instances i WHERE node_id = ? AND ${NOT_KEPT_READY}`)) return 'instances';
  if (has(ONLY_ON_NODE)) return 'images';
  const volumes = 'storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id';
  if (has(`SELECT 1 FROM ${volumes} WHERE v.type = 2 AND v.node_id = ? AND NOT ${IS_SHARED}`)) return 'custom volumes';
  if (listBuckets(view, { nodeId: id }).length > 0) return 'storage buckets';
  if (replicasOn(view, id).some(({ state }) => state !== 'copy')) return UNSAVED_DATA;
  return undefined;
}

export function writeIdentity(tx: Tx, id: number, { member, raftAddress, fingerprint, certificate }: NodeIdentity): void {
  forgetCertificate(tx, id);
  tx.run('DELETE FROM certificates WHERE fingerprint = ?', fingerprint);
  tx.run(
    "INSERT INTO certificates (id, fingerprint, type, name, certificate, restricted, description) SELECT ?, ?, ?, name, ?, 0, '' FROM nodes WHERE id = ?",
    tx.nextId('certificates'),
    fingerprint,
    MEMBER_CERTIFICATE,
    certificate,
    id,
  );
  tx.run('DELETE FROM nodes_identities WHERE node_id = ?', id);
  tx.run(
    'INSERT INTO nodes_identities (node_id, member, raft_address, fingerprint, certificate) VALUES (?, ?, ?, ?, ?)',
    id,
    member,
    raftAddress,
    fingerprint,
    certificate,
  );
}

/** The member that an instance is on. Undefined: there is no such instance. */
export function ownerOfInstance(view: View, project: string, name: string): NodeRecord | undefined {
  const row = view.get<{ node_id: number }>(
    'SELECT i.node_id FROM instances i JOIN projects p ON p.id = i.project_id WHERE p.name = ? AND i.name = ?',
    project,
    name,
  );
  return row === undefined ? undefined : findNodeById(view, row.node_id);
}
