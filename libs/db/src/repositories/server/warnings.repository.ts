import { invalid, notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  isLastingWarning,
  WARNING_ENTITIES,
  WARNING_TYPES,
  type WarningEntity,
  type WarningKind,
  warningKindOf,
  type WarningStatus,
} from '@incus/api/server/warning-types.js';
import { type ConfirmedMs, isFromFuture } from '@incus/base/clock.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Tx, View } from '../../store/store.js';

/** Numbers of states in the `status` column, from 1. */
const STATUSES: readonly WarningStatus[] = ['new', 'acknowledged', 'resolved'];
const statusCode = (status: WarningStatus): number => STATUSES.indexOf(status) + 1;
const NEVER = '0001-01-01T00:00:00Z';

export interface WarningRecord {
  readonly uuid: string;
  /** Name of the member it is about; empty: of none. */
  readonly location: string;
  readonly project: string;
  readonly kind: WarningKind;
  readonly status: WarningStatus;
  readonly firstSeenAt: string;
  readonly lastSeenAt: string;
  readonly message: string;
  readonly count: number;
  /** What it is about: its project, and its path below /1.0. */
  readonly entity: { readonly project: string; readonly path: readonly string[] } | undefined;
}

/** What makes two reports the same warning. */
export interface WarningKey {
  readonly kind: WarningKind;
  readonly nodeId: number | undefined;
  readonly projectId: number | undefined;
  readonly entity: { readonly type: WarningEntity; readonly id: number } | undefined;
}

interface Row {
  readonly uuid: string;
  readonly location: string;
  readonly project: string;
  readonly type_code: number;
  readonly status: number;
  readonly first_seen_date: string;
  readonly last_seen_date: string;
  readonly last_message: string;
  readonly count: number;
  readonly entity_type_code: number | null;
  readonly entity_id: number | null;
}

const SELECT = `SELECT w.uuid, IFNULL(n.name, '') AS location, IFNULL(p.name, '') AS project, w.type_code, w.status, w.first_seen_date,
  w.last_seen_date, w.last_message, w.count, w.entity_type_code, w.entity_id
  FROM warnings w LEFT JOIN nodes n ON n.id = w.node_id LEFT JOIN projects p ON p.id = w.project_id`;

/** Where things are: a query for the name and project of one by its key, and its path. */
const ENTITY_QUERIES: Readonly<Record<WarningEntity, { readonly sql: string; readonly path: readonly string[] }>> = {
  container: {
    sql: 'SELECT o.name, p.name AS project FROM instances o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['instances'],
  },
  instance: {
    sql: 'SELECT o.name, p.name AS project FROM instances o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['instances'],
  },
  image: {
    sql: 'SELECT o.fingerprint AS name, p.name AS project FROM images o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['images'],
  },
  profile: {
    sql: 'SELECT o.name, p.name AS project FROM profiles o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['profiles'],
  },
  network: {
    sql: 'SELECT o.name, p.name AS project FROM networks o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['networks'],
  },
  networkAcl: {
    sql: 'SELECT o.name, p.name AS project FROM networks_acls o JOIN projects p ON p.id = o.project_id WHERE o.id = ?',
    path: ['network-acls'],
  },
  project: { sql: "SELECT name, 'default' AS project FROM projects WHERE id = ?", path: ['projects'] },
  certificate: { sql: "SELECT fingerprint AS name, 'default' AS project FROM certificates WHERE id = ?", path: ['certificates'] },
  node: { sql: "SELECT name, 'default' AS project FROM nodes WHERE id = ?", path: ['cluster', 'members'] },
  storagePool: { sql: "SELECT name, 'default' AS project FROM storage_pools WHERE id = ?", path: ['storage-pools'] },
  storageVolume: {
    sql: `SELECT o.name, p.name AS project, s.name AS pool FROM storage_volumes o JOIN projects p ON p.id = o.project_id
      JOIN storage_pools s ON s.id = o.storage_pool_id WHERE o.id = ? AND o.type = 2`,
    path: ['storage-pools'],
  },
};

const entityOfCode = (code: number): WarningEntity | undefined =>
  (Object.keys(WARNING_ENTITIES) as WarningEntity[]).find((entity) => WARNING_ENTITIES[entity] === code);

/** @returns Undefined when there is none of this kind and key. */
function entityOf(view: View, code: number, id: number): WarningRecord['entity'] {
  const type = entityOfCode(code);
  const query = type === undefined ? undefined : ENTITY_QUERIES[type];
  const found = query === undefined ? undefined : view.get<{ name: string; project: string; pool?: string }>(query.sql, id);
  if (found === undefined || query === undefined) return undefined;
  const path = found.pool === undefined ? [...query.path, found.name] : [...query.path, found.pool, 'volumes', 'custom', found.name];
  return { project: found.project, path };
}

/** @returns Undefined for a warning about something that is not there any more. */
function record(view: View, row: Row): WarningRecord | undefined {
  const entity = row.entity_type_code === null || row.entity_id === null ? undefined : entityOf(view, row.entity_type_code, row.entity_id);
  if (row.entity_id !== null && entity === undefined) return undefined;
  return {
    uuid: row.uuid,
    location: row.location,
    project: row.project,
    kind: warningKindOf(row.type_code) ?? 'undefined',
    status: STATUSES[row.status - 1] ?? 'new',
    firstSeenAt: row.first_seen_date,
    lastSeenAt: row.last_seen_date,
    message: row.last_message,
    count: row.count,
    entity,
  };
}

/** Oldest first. @param project Only its own; undefined: all. */
export const listWarnings = (view: View, project: string | undefined): WarningRecord[] =>
  (project === undefined
    ? view.all<Row>(`${SELECT} ORDER BY w.id`)
    : view.all<Row>(`${SELECT} WHERE p.name = ? ORDER BY w.id`, project)
  ).flatMap((row) => record(view, row) ?? []);

export function findWarning(view: View, uuid: string): WarningRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE w.uuid = ?`, uuid);
  return row === undefined ? undefined : record(view, row);
}

/** @throws Fault `not-found` */
export function getWarning(view: View, uuid: string): WarningRecord {
  const found = findWarning(view, uuid);
  if (found === undefined) throw notFound('Warning not found', coded('missing warning'));
  return found;
}

/** As the debugging interface takes it: everything by number or name. @throws Fault `invalid` for what does not exist */
export function warningKeyOf(
  view: View,
  given: {
    readonly typeCode: number;
    readonly location: string;
    readonly project: string;
    readonly entityType: number;
    readonly entityId: number;
  },
): WarningKey {
  const kind = warningKindOf(given.typeCode);
  if (kind === undefined) throw invalid(`Unknown warning type code ${given.typeCode}`);
  const isAboutNothing = given.entityType === -1 || given.entityId === -1;
  const type = isAboutNothing ? undefined : entityOfCode(given.entityType);
  if (given.entityType !== -1 && entityOfCode(given.entityType) === undefined) throw invalid('Invalid entity type');
  if (type !== undefined && entityOf(view, given.entityType, given.entityId) === undefined) throw invalid('Unknown entity ID');
  return {
    kind,
    nodeId: keyOf(view, 'nodes', given.location, 'cluster member'),
    projectId: keyOf(view, 'projects', given.project, 'project'),
    entity: type === undefined ? undefined : { type, id: given.entityId },
  };
}

function keyOf(view: View, table: 'nodes' | 'projects', name: string, what: string): number | undefined {
  if (name === '') return undefined;
  const row = view.get<{ id: number }>(`SELECT id FROM ${table} WHERE name = ?`, name);
  if (row === undefined) throw invalid(`Unknown ${what} ${quote(name)}`);
  return row.id;
}

interface Occurrence {
  readonly message: string;
  readonly at: string;
  readonly uuid: string;
  /** It comes from work that is retried, so the same message again is not a new occurrence. */
  readonly isRetried?: boolean | undefined;
}

/** A known warning is counted. It is new again if it was resolved, or is of a lasting kind. */
export function putWarning(tx: Tx, key: WarningKey, seen: Occurrence): void {
  const { kind, nodeId = null, projectId = null, entity } = key;
  const [type, id] = entity === undefined ? [null, null] : [WARNING_ENTITIES[entity.type], entity.id];
  const { code } = WARNING_TYPES[kind];
  const known = tx.get<Pick<Row, 'uuid' | 'status' | 'last_message'>>(
    'SELECT uuid, status, last_message FROM warnings WHERE type_code = ? AND node_id IS ? AND project_id IS ? AND entity_type_code IS ? AND entity_id IS ?',
    code,
    nodeId,
    projectId,
    type,
    id,
  );
  if (known !== undefined) {
    if (seen.isRetried === true && known.last_message === seen.message) return;
    const isNew = isLastingWarning(kind) || known.status === statusCode('resolved');
    tx.run(
      'UPDATE warnings SET last_message = ?, last_seen_date = ?, updated_date = ?, count = count + 1, status = ? WHERE uuid = ?',
      seen.message,
      seen.at,
      seen.at,
      isNew ? statusCode('new') : known.status,
      known.uuid,
    );
    return;
  }
  tx.run(
    `INSERT INTO warnings (node_id, project_id, entity_type_code, entity_id, uuid, type_code, status, first_seen_date, last_seen_date, updated_date,
       last_message, count) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 1)`,
    nodeId,
    projectId,
    type,
    id,
    seen.uuid,
    code,
    statusCode('new'),
    seen.at,
    seen.at,
    NEVER,
    seen.message,
  );
}

/** @throws Fault `not-found` */
export function setWarningStatus(tx: Tx, uuid: string, status: WarningStatus, at: string): void {
  const { changes } = tx.run('UPDATE warnings SET status = ?, updated_date = ? WHERE uuid = ?', statusCode(status), at, uuid);
  if (changes === 0) throw notFound('Warning not found', coded('missing warning'));
}

/** @throws Fault `not-found` */
export function deleteWarning(tx: Tx, uuid: string): void {
  if (tx.run('DELETE FROM warnings WHERE uuid = ?', uuid).changes === 0) throw notFound('Warning not found', coded('missing warning'));
}

/** The warnings about an instance follow it into a different project. */
export function moveInstanceWarnings(tx: Tx, instanceId: number, projectId: number): void {
  const sql = 'UPDATE OR IGNORE warnings SET project_id = ? WHERE entity_type_code = ? AND entity_id = ? AND project_id <> ?';
  tx.run(sql, projectId, WARNING_ENTITIES.instance, instanceId, projectId);
}

/** Before the removal of a member: its lasting warnings stay with their instances, which may run elsewhere by now. */
export function keepLastingWarnings(tx: Tx, nodeId: number): void {
  const rows = tx.all<Pick<Row, 'uuid' | 'type_code'>>('SELECT uuid, type_code FROM warnings WHERE node_id = ? ORDER BY id', nodeId);
  for (const { uuid, type_code: code } of rows)
    if (isLastingWarning(warningKindOf(code))) tx.run('UPDATE OR IGNORE warnings SET node_id = NULL WHERE uuid = ?', uuid);
}

/** Which warnings are over. */
export interface Resolved {
  /** Only of this member; undefined: of whichever. */
  readonly nodeId?: number;
  readonly kind?: WarningKind;
  readonly entity?: { readonly type: WarningEntity; readonly id: number };
  /** Only what was last seen before. */
  readonly before?: string;
}

/** How many are neither acknowledged nor over, of those about one member or about none. */
export function countNewWarnings(view: View, nodeId: number): number {
  const sql = 'SELECT count(*) AS count FROM warnings WHERE status = ? AND IFNULL(node_id, ?) = ?';
  return view.get<{ count: number }>(sql, statusCode('new'), nodeId, nodeId)?.count ?? 0;
}

/** Ids of the members that have an unresolved warning of one kind. */
export function membersWarning(view: View, kind: WarningKind): Set<number> {
  const sql = 'SELECT node_id FROM warnings WHERE type_code = ? AND status <> ? AND node_id IS NOT NULL ORDER BY id';
  return new Set(view.all<{ node_id: number }>(sql, WARNING_TYPES[kind].code, statusCode('resolved')).map((row) => row.node_id));
}

const OUTLAST_RESTARTS: readonly number[] = [WARNING_TYPES.guestCrashed.code, WARNING_TYPES.differencesFound.code];

/** UUIDs of those that can be resolved. */
export function openWarnings(view: View, wanted: Resolved, nowMs: number): string[] {
  const { nodeId, kind, entity, before } = wanted;
  return view
    .all<{
      uuid: string;
      node_id: number | null;
      type_code: number;
      entity_type_code: number | null;
      entity_id: number | null;
      last_seen_date: string;
    }>(
      `SELECT uuid, node_id, type_code, entity_type_code, entity_id, last_seen_date FROM warnings
       WHERE status <> ? AND type_code = IFNULL(?, type_code) AND entity_id IS IFNULL(?, entity_id) ORDER BY id`,
      statusCode('resolved'),
      kind === undefined ? null : WARNING_TYPES[kind].code,
      entity?.id ?? null,
    )
    .filter(
      (row) =>
        !isLastingWarning(warningKindOf(row.type_code)) &&
        (nodeId === undefined || row.node_id === nodeId) &&
        (entity === undefined || row.entity_type_code === WARNING_ENTITIES[entity.type]) &&
        // A new daemon cannot find a crash again, and does not verify its host.
        (before === undefined || !OUTLAST_RESTARTS.includes(row.type_code)) &&
        (before === undefined || row.last_seen_date < before || isFromFuture(Date.parse(row.last_seen_date), nowMs)),
    )
    .map((row) => row.uuid);
}

const PRUNED_AT_ONCE = 500;

/** Forgets what has been over since before a time, and what is about things that are gone. @returns Whether there may be more. */
export function pruneWarnings(tx: Tx, nowMs: ConfirmedMs, keptMs: number): boolean {
  const before = new Date(nowMs - keptMs).toISOString();
  const resolved = 'SELECT id FROM warnings WHERE status = ? AND updated_date < ? ORDER BY id LIMIT ?';
  const { changes } = tx.run(`DELETE FROM warnings WHERE id IN (${resolved})`, statusCode('resolved'), before, PRUNED_AT_ONCE);
  if (changes === PRUNED_AT_ONCE) return true;
  const rows = tx.all<{ uuid: string; type: number; id: number }>(
    'SELECT uuid, entity_type_code AS type, entity_id AS id FROM warnings WHERE entity_id IS NOT NULL AND entity_type_code IS NOT NULL ORDER BY id',
  );
  let left = PRUNED_AT_ONCE;
  for (const row of rows) {
    if (entityOf(tx, row.type, row.id) !== undefined) continue;
    deleteWarning(tx, row.uuid);
    if (--left === 0) return true;
  }
  return false;
}
