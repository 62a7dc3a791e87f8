import type { View } from '../../store/store.js';
import type { CapturedChange, CellValue } from '../../store/capture.js';

/** Something that permissions can be about, beside the server itself. */
export interface NamedObject {
  readonly type: string;
  /** Empty for what belongs to the server. */
  readonly project: string;
  /** Custom volumes: `POOL/custom/NAME`. Buckets: `POOL/NAME`. */
  readonly name: string;
}

/** Of each type in a project: its table, and the column that names it. */
const IN_PROJECTS = [
  ['image', 'images', 'fingerprint'],
  ['image_alias', 'images_aliases', 'name'],
  ['instance', 'instances', 'name'],
  ['network', 'networks', 'name'],
  ['network_acl', 'networks_acls', 'name'],
  ['network_zone', 'networks_zones', 'name'],
  ['profile', 'profiles', 'name'],
] as const;

const OF_SERVER = [
  ['certificate', 'certificates', 'fingerprint'],
  ['network_integration', 'networks_integrations', 'name'],
  ['storage_pool', 'storage_pools', 'name'],
] as const;

/** Type of custom volumes, as Incus has it. */
const CUSTOM = 2;

const NAMED_TABLES: ReadonlySet<string> = new Set([
  'projects',
  'storage_buckets',
  'storage_volumes',
  ...[...IN_PROJECTS, ...OF_SERVER].map(([, table]) => table),
]);

const SELECT = [
  `SELECT 'project' AS type, name AS project, name FROM projects`,
  ...OF_SERVER.map(([type, table, name]) => `SELECT '${type}', '', ${name} FROM ${table}`),
  ...IN_PROJECTS.map(([type, table, name]) => `SELECT '${type}', p.name, o.${name} FROM ${table} o JOIN projects p ON p.id = o.project_id`),
  // Members may each have a volume of that name.
  `SELECT DISTINCT 'storage_volume', p.name, s.name || '/custom/' || v.name FROM storage_volumes v
   JOIN projects p ON p.id = v.project_id JOIN storage_pools s ON s.id = v.storage_pool_id WHERE v.type = ${CUSTOM}`,
].join(' UNION ALL ');

const BUCKETS = `SELECT DISTINCT 'storage_bucket', p.name, s.name || '/' || b.name FROM storage_buckets b
  JOIN projects p ON p.id = b.project_id JOIN storage_pools s ON s.id = b.storage_pool_id`;

const WITH_BUCKETS = `${SELECT} UNION ALL ${BUCKETS}`;

/** @param project Empty: the objects of the server. */
export const listNamedObjects = (view: View, project: string): NamedObject[] =>
  view.all<NamedObject>(`SELECT * FROM (${WITH_BUCKETS}) WHERE project = ?`, project);

export const hasNamedObject = (view: View, { type, project, name }: NamedObject): boolean =>
  view.get(`SELECT 1 FROM (${WITH_BUCKETS}) WHERE type = ? AND project = ? AND name = ?`, type, project, name) !== undefined;

/** Objects that have these in their names change with them. */
const CONTAINERS = ['projects', 'storage_pools'];
const NAMING_COLUMNS = ['name', 'fingerprint', 'project_id', 'storage_pool_id'];

const keepsName = ({ before, after }: CapturedChange): boolean =>
  before !== undefined && after !== undefined && NAMING_COLUMNS.every((column) => before[column] === after[column]);

const KINDS = [...IN_PROJECTS, ...OF_SERVER, ['network_address_set', 'networks_address_sets', 'name']] as const;

/** @param view Has the project and the pool of the row. */
function objectOfRow(view: View, table: string, row: CapturedChange['before']): NamedObject | undefined {
  if (row === undefined || (table === 'storage_volumes' && row['type'] !== CUSTOM)) return undefined;
  const nameIn = (parent: string, id: CellValue | undefined): string =>
    view.get<{ name: string }>(`SELECT name FROM ${parent} WHERE id = ?`, id ?? null)?.name ?? '';
  const name = String(row['name']);
  if (table === 'projects') return { type: 'project', project: name, name };
  const project = nameIn('projects', row['project_id']);
  const [type, , column] = KINDS.find((kind) => kind[1] === table) ?? [];
  if (type !== undefined && column !== undefined) return { type, project, name: String(row[column]) };
  const pool = nameIn('storage_pools', row['storage_pool_id']);
  if (table === 'storage_volumes') return { type: 'storage_volume', project, name: `${pool}/custom/${name}` };
  return { type: 'storage_bucket', project, name: `${pool}/${name}` };
}

/**
 * The objects that a changed row may have created or removed.
 * @param view The state after the change, or a later one. @returns Undefined if it may be any.
 */
export function objectsChangedBy(view: View, change: CapturedChange): NamedObject[] | undefined {
  const { table, before, after } = change;
  if (!NAMED_TABLES.has(table) || keepsName(change)) return [];
  if (CONTAINERS.includes(table) && before !== undefined) return undefined;
  return [before, after].flatMap((row) => objectOfRow(view, table, row) ?? []);
}

/** An object that was deleted or renamed. */
export interface EndedName {
  readonly former: NamedObject;
  /** Undefined after a deletion. */
  readonly successor: NamedObject | undefined;
}

export const TABLES_OF_NAMES: readonly string[] = [...NAMED_TABLES, 'networks_address_sets'];

/** @param before The state without the transaction. @param change Of one of {@link TABLES_OF_NAMES}. */
export function namesEndedBy(before: View, after: View, change: CapturedChange): EndedName[] {
  const former = keepsName(change) ? undefined : objectOfRow(before, change.table, change.before);
  if (former === undefined) return [];
  const successor = objectOfRow(after, change.table, change.after);
  // Members may each have a volume or a bucket of one name, and a transaction may replace the row of an object.
  const mayRemain = successor === undefined || former.type === 'storage_volume' || former.type === 'storage_bucket';
  if (mayRemain && hasNamedObject(after, former)) return [];
  if (former.type !== 'project' || successor === undefined) return [{ former, successor }];
  const within = [...listNamedObjects(after, successor.name), ...listObjectsOfType(after, 'network_address_set', successor.name)];
  return within.map((one) => ({ former: one.type === 'project' ? former : { ...one, project: former.name }, successor: one }));
}

const ADDRESS_SETS = `SELECT 'network_address_set', p.name, o.name FROM networks_address_sets o JOIN projects p ON p.id = o.project_id`;

/** Also knows address sets. @param project Empty: in every project. */
export const listObjectsOfType = (view: View, type: string, project: string): NamedObject[] =>
  view.all<NamedObject>(`SELECT * FROM (${WITH_BUCKETS} UNION ALL ${ADDRESS_SETS}) WHERE type = ? AND ? IN ('', project)`, type, project);
