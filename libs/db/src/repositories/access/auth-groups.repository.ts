import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Tx, View } from '../../store/store.js';
import { ONLY_ON_NODE } from '../cluster/nodes.repository.js';

/** Who is in a group: see `AuthGroupPut.members`. */
export const MEMBER_KINDS = ['oidc', 'claim', 'tls', 'token', 'user'] as const;
export type MemberKind = (typeof MEMBER_KINDS)[number];

export interface GroupMember {
  readonly kind: MemberKind;
  /** Of a certificate: the fingerprint. */
  readonly name: string;
}

export interface AuthGroupRecord {
  readonly id: number;
  readonly name: string;
  readonly description: string;
  readonly members: readonly GroupMember[];
  readonly roles: readonly AuthRole[];
}

/** Tables that groups are read from: a change of any of them may change what somebody may do. */
export const AUTH_GROUP_TABLES: ReadonlySet<string> = new Set([
  ...['auth_groups', 'auth_groups_members', 'auth_groups_roles', 'auth_tokens', 'certificates', 'projects', 'instances', 'images'],
  ...['networks', 'networks_acls', 'networks_zones', 'profiles', 'storage_pools', 'storage_volumes', 'auth_colleagues_clients'],
]);

interface GroupRow {
  readonly id: number;
  readonly name: string;
  readonly description: string;
}
type Owned<T> = T & { readonly owner: number };

const MEMBERS = `SELECT m.group_id AS owner, m.kind, coalesce(c.fingerprint, t.name, m.name) AS name FROM auth_groups_members m
  LEFT JOIN certificates c ON c.id = m.certificate_id LEFT JOIN auth_tokens t ON t.id = m.token_id ORDER BY m.kind, 3`;

const rolesWhere = (
  condition: string,
): string => `SELECT r.group_id AS owner, r.role, r.type, coalesce(p.name, '') AS project, coalesce(i.name, im.fingerprint, n.name, a.name,
    z.name, pr.name, pool.name, vp.name || '/' || v.name, p.name, '') AS name
  FROM auth_groups_roles r
  LEFT JOIN instances i ON i.id = r.instance_id LEFT JOIN images im ON im.id = r.image_id LEFT JOIN networks n ON n.id = r.network_id
  LEFT JOIN networks_acls a ON a.id = r.network_acl_id LEFT JOIN networks_zones z ON z.id = r.network_zone_id
  LEFT JOIN profiles pr ON pr.id = r.profile_id LEFT JOIN storage_pools pool ON pool.id = r.storage_pool_id
  LEFT JOIN storage_volumes v ON v.id = r.storage_volume_id LEFT JOIN storage_pools vp ON vp.id = v.storage_pool_id
  LEFT JOIN projects p ON p.id = coalesce(r.project_id, i.project_id, im.project_id, n.project_id, a.project_id, z.project_id, pr.project_id,
    v.project_id)
  WHERE ${condition} ORDER BY r.type, 4, 5, r.role`;
const ROLES = rolesWhere('1');

/** In the order of their names. */
export function listAuthGroups(view: View): AuthGroupRecord[] {
  const groups = view.all<GroupRow>('SELECT id, name, description FROM auth_groups ORDER BY name');
  if (groups.length === 0) return [];
  const members = byOwner(view.all<Owned<GroupMember>>(MEMBERS));
  const roles = byOwner(view.all<Owned<AuthRole>>(ROLES));
  return groups.map((group) => ({ ...group, members: members.get(group.id) ?? [], roles: roles.get(group.id) ?? [] }));
}

export interface GroupRole extends AuthRole {
  readonly group: string;
}

/** The roles of all groups on one instance or custom volume. */
export const rolesOn = (view: View, kind: 'instance' | 'volume', id: number): AuthRole[] =>
  view.all<AuthRole>(rolesWhere(kind === 'instance' ? 'r.instance_id = ?' : 'r.storage_volume_id = ?'), id);

/** Roles on the instances, volumes and images that leave the database together with a cluster member. */
export function rolesOnNode(view: View, nodeId: number): GroupRole[] {
  const sql = rolesWhere(`i.node_id = ? OR v.node_id = ? OR im.id IN (${ONLY_ON_NODE})`);
  const roles = byOwner(view.all<Owned<AuthRole>>(sql, nodeId, nodeId, nodeId));
  return view
    .all<GroupRow>('SELECT id, name, description FROM auth_groups ORDER BY name')
    .flatMap(({ id, name }) => (roles.get(id) ?? []).map((role) => ({ ...role, group: name })));
}

function byOwner<T extends object>(rows: readonly Owned<T>[]): ReadonlyMap<number, T[]> {
  const owned = new Map<number, T[]>();
  for (const { owner, ...row } of rows) {
    const list = owned.get(owner) ?? [];
    list.push(row as unknown as T);
    owned.set(owner, list);
  }
  return owned;
}

/** @throws Fault `not-found` */
export function getAuthGroup(view: View, name: string): AuthGroupRecord {
  const group = listAuthGroups(view).find((candidate) => candidate.name === name);
  if (group === undefined) throw notFound(`Group ${quote(name)} not found`, coded('missing group'));
  return group;
}

export type AuthGroupContent = Pick<AuthGroupRecord, 'description' | 'members' | 'roles'>;

/** @throws Fault `conflict`; `not-found` for a certificate, token or object that does not exist */
export function insertAuthGroup(tx: Tx, name: string, content: AuthGroupContent): void {
  refuseTaken(tx, name);
  const id = tx.nextId('auth_groups');
  tx.run('INSERT INTO auth_groups (id, name, description) VALUES (?, ?, ?)', id, name, content.description);
  writeParts(tx, id, content);
}

/** @throws Fault `not-found` for a certificate, token or object that does not exist */
export function updateAuthGroup(tx: Tx, id: number, content: AuthGroupContent): void {
  tx.run('UPDATE auth_groups SET description = ? WHERE id = ?', content.description, id);
  tx.run('DELETE FROM auth_groups_members WHERE group_id = ?', id);
  tx.run('DELETE FROM auth_groups_roles WHERE group_id = ?', id);
  writeParts(tx, id, content);
}

/** @throws Fault `conflict` */
export function renameAuthGroup(tx: Tx, id: number, name: string): void {
  refuseTaken(tx, name);
  tx.run('UPDATE auth_groups SET name = ? WHERE id = ?', name, id);
}

export const deleteAuthGroup = (tx: Tx, id: number): void => void tx.run('DELETE FROM auth_groups WHERE id = ?', id);

function refuseTaken(view: View, name: string): void {
  if (view.get('SELECT 1 FROM auth_groups WHERE name = ?', name) !== undefined)
    throw conflict(`Group ${quote(name)} already exists`, coded('name-taken'));
}

function writeParts(tx: Tx, group: number, { members, roles }: AuthGroupContent): void {
  for (const member of distinct(members)) {
    const { name, certificate, token } = memberKeys(tx, member);
    const sql = 'INSERT INTO auth_groups_members (group_id, kind, name, certificate_id, token_id) VALUES (?, ?, ?, ?, ?)';
    tx.run(sql, group, member.kind, name, certificate, token);
  }
  for (const role of distinct(roles)) {
    const object = objectKey(tx, role);
    const columns = object === undefined ? '' : `, ${object.column}`;
    const sql = `INSERT INTO auth_groups_roles (group_id, role, type${columns}) VALUES (?, ?, ?${object === undefined ? '' : ', ?'})`;
    tx.run(sql, group, role.role, role.type, ...(object === undefined ? [] : [object.id]));
  }
}

/** Fields are always in the same order: those that made them wrote them down one by one. */
const distinct = <T extends object>(items: readonly T[]): T[] => [...new Map(items.map((item) => [JSON.stringify(item), item])).values()];

interface MemberKeys {
  readonly name: string;
  readonly certificate: number | null;
  readonly token: number | null;
}

/** Certificates and tokens are referred to by their row: whoever gets the same name later does not inherit anything. */
function memberKeys(view: View, { kind, name }: GroupMember): MemberKeys {
  if (kind !== 'tls' && kind !== 'token') return { name, certificate: null, token: null };
  const isToken = kind === 'token';
  const row = isToken
    ? view.get<{ id: number }>('SELECT id FROM auth_tokens WHERE name = ?', name)
    : view.get<{ id: number }>('SELECT id FROM certificates WHERE fingerprint = ? AND type = 1', name);
  if (row === undefined && isToken) throw notFound(`Token ${quote(name)} not found`, coded('missing token'));
  if (row === undefined) throw notFound(`Client certificate ${quote(name)} not found`, coded('missing certificate'));
  return { name: '', certificate: isToken ? null : row.id, token: isToken ? row.id : null };
}

const named = (table: string, name = 'name'): string =>
  `SELECT o.id FROM ${table} o JOIN projects p ON p.id = o.project_id WHERE p.name = ? AND o.${name} = ?`;

/** How the object of a role is found by project and name. */
const OBJECTS: Readonly<Record<string, { readonly column: string; readonly sql: string; readonly isOfServer?: true }>> = {
  project: { column: 'project_id', sql: 'SELECT id FROM projects WHERE name = ?', isOfServer: true },
  storage_pool: { column: 'storage_pool_id', sql: 'SELECT id FROM storage_pools WHERE name = ?', isOfServer: true },
  instance: { column: 'instance_id', sql: named('instances') },
  image: { column: 'image_id', sql: named('images', 'fingerprint') },
  network: { column: 'network_id', sql: named('networks') },
  network_acl: { column: 'network_acl_id', sql: named('networks_acls') },
  network_zone: { column: 'network_zone_id', sql: named('networks_zones') },
  profile: { column: 'profile_id', sql: named('profiles') },
  storage_volume: {
    column: 'storage_volume_id',
    sql: `SELECT v.id FROM storage_volumes v JOIN projects p ON p.id = v.project_id JOIN storage_pools s ON s.id = v.storage_pool_id
      WHERE p.name = ? AND s.name || '/' || v.name = ? AND v.type = 2 ORDER BY v.id`,
  },
};

export const ROLE_TYPES: readonly string[] = ['server', ...Object.keys(OBJECTS)];

/** @returns Undefined for the server. @throws Fault `not-found`, `invalid` */
function objectKey(view: View, { type, project, name }: AuthRole): { readonly column: string; readonly id: number } | undefined {
  if (type === 'server') return undefined;
  const object = OBJECTS[type];
  if (object === undefined) throw invalid(`Roles cannot be given on ${quote(type)}. Use one of ${ROLE_TYPES.join(', ')}`);
  const row = view.get<{ id: number }>(object.sql, ...(object.isOfServer === true ? [name] : [project, name]));
  const where = object.isOfServer === true ? '' : ` in project ${quote(project)}`;
  if (row === undefined) throw notFound(`There is no ${type.replaceAll('_', ' ')} ${quote(name)}${where}`);
  return { column: object.column, id: row.id };
}
