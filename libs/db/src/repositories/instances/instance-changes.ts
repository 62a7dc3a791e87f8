/** Which instances a changed row belongs to. Each answer costs a few lookups, however many instances there are. */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { CapturedChange, CellValue } from '../../store/capture.js';
import type { View } from '../../store/store.js';
import { DiskVolumes, volumeDisks } from '../admission/disk-volumes.js';
import type { InstanceRecord } from './instances.repository.js';

type Row = Readonly<Record<string, CellValue>>;

/** The owner of a row: an instance on any member, all users of a profile, all instances of a project, or those that have a tie. */
export type RowOwner =
  { readonly kind: 'instance' | 'profile' | 'project'; readonly id: number } | { readonly kind: 'tie'; readonly tie: string };

const CUSTOM = 2;

const volumeTie = (project: string, name: string): string => `volume/${project}/${name}`;

/** A mark is the name of a set, a space and the object's URL. */
const setTie = (mark: string): string => `set/${mark.slice(0, mark.lastIndexOf(' '))}`;

/** What an instance has in common with others, whose state may then matter for it: its custom volumes and its stack. */
export function tiesOf(view: View, instance: InstanceRecord): string[] {
  const volumes = new DiskVolumes(view);
  const names = volumeDisks(instance.expandedDevices).map(([, disk]) => volumes.nameIn(instance, disk));
  const mark = instance.config[APPLY_KEYS.set];
  return [...names.map(({ project, name }) => volumeTie(project, name)), ...(mark === undefined ? [] : [setTie(mark)])];
}

const owner = (kind: 'instance' | 'profile' | 'project', id: CellValue | undefined): RowOwner[] =>
  typeof id === 'number' ? [{ kind, id }] : [];

const by =
  (kind: 'instance' | 'profile' | 'project', column: string) =>
  (_view: View, row: Row): RowOwner[] =>
    owner(kind, row[column]);

/** If the parent is gone, its own deletion names the owner. */
const parentOf = (view: View, table: string, id: CellValue | undefined): Row =>
  view.get<Row>(`SELECT * FROM ${table} WHERE id = ?`, id ?? null) ?? {};

function ofVolume(view: View, { type, name, project_id: projectId }: Row): RowOwner[] {
  if (typeof name !== 'string') return [];
  if (type === CUSTOM) return [{ kind: 'tie', tie: volumeTie(String(parentOf(view, 'projects', projectId)['name']), name) }];
  return owner('instance', view.get<Row>('SELECT id FROM instances WHERE project_id = ? AND name = ?', projectId ?? null, name)?.['id']);
}

const ofStack = (view: View, { name, project_id: projectId }: Row): RowOwner[] =>
  typeof name === 'string' ? [{ kind: 'tie', tie: setTie(`${String(parentOf(view, 'projects', projectId)['name'])}/${name} `) }] : [];

const ofVolumePart = (view: View, row: Row): RowOwner[] => ofVolume(view, parentOf(view, 'storage_volumes', row['storage_volume_id']));

/** The rows of repositories and buckets concern no instance. */
const ofBackedUp = (view: View, row: Row): RowOwner[] => [...owner('instance', row['instance_id']), ...ofVolumePart(view, row)];

/** The trees of a custom volume in one replica can stand in for those that a different replica lacks. */
function ofReplica(_view: View, row: Row): RowOwner[] {
  const volumes: unknown = JSON.parse(String(row['volumes']));
  const custom = Array.isArray(volumes) ? (volumes as Row[]).filter(({ type }) => type === 'custom') : [];
  const ties = custom.map(({ project, name }): RowOwner => ({ kind: 'tie', tie: volumeTie(String(project), String(name)) }));
  return [...owner('instance', row['instance_id']), ...ties];
}

const OWNERS: ReadonlyMap<string, (view: View, row: Row) => RowOwner[]> = new Map([
  ['instances', by('instance', 'id')],
  ['instances_config', by('instance', 'instance_id')],
  ['instances_devices', by('instance', 'instance_id')],
  [
    'instances_devices_config',
    (view, row) => owner('instance', parentOf(view, 'instances_devices', row['instance_device_id'])['instance_id']),
  ],
  ['instances_ends', by('instance', 'instance_id')],
  ['instances_failovers', by('instance', 'instance_id')],
  ['instances_profiles', by('instance', 'instance_id')],
  ['instances_snapshots', by('instance', 'instance_id')],
  ['lease_exemptions', by('instance', 'instance_id')],
  ['renamed_services', by('instance', 'instance_id')],
  ['replicas', ofReplica],
  ['backup_jobs', ofBackedUp],
  ['backup_series', ofBackedUp],
  ['storage_volumes', ofVolume],
  ['storage_volumes_config', ofVolumePart],
  ['storage_volumes_snapshots', ofVolumePart],
  ['profiles', by('profile', 'id')],
  ['profiles_config', by('profile', 'profile_id')],
  ['profiles_devices', by('profile', 'profile_id')],
  ['profiles_devices_config', (view, row) => owner('profile', parentOf(view, 'profiles_devices', row['profile_device_id'])['profile_id'])],
  ['projects', by('project', 'id')],
  ['projects_config', by('project', 'project_id')],
  ['applied_sets', ofStack],
  ['applied_sets_config', (view, row) => ofStack(view, parentOf(view, 'applied_sets', row['set_id']))],
  ['stack_series', (view, row) => ofStack(view, parentOf(view, 'applied_sets', row['set_id']))],
]);

/** @param view The state after the change, or a later one. @returns Undefined for a table whose rows may concern any instance. */
export function ownersOf(view: View, { table, before, after }: CapturedChange): RowOwner[] | undefined {
  const ofRow = OWNERS.get(table);
  return ofRow && [before, after].flatMap((row) => (row === undefined ? [] : ofRow(view, row)));
}

/** False for a table whose rows may concern any instance. */
export const hasOwners = (table: string): boolean => OWNERS.has(table);

/** The ID of a member, or the whole cluster. */
export type Scope = number | 'all';

const ids = (view: View, sql: string, ...params: number[]): number[] => view.all<{ id: number }>(sql, ...params).map(({ id }) => id);

export const idsOfMember = (view: View, nodeId: number): number[] => ids(view, 'SELECT id FROM instances WHERE node_id = ?', nodeId);

export const idsInScope = (view: View, scope: Scope): number[] =>
  scope === 'all' ? ids(view, 'SELECT id FROM instances ORDER BY id') : idsOfMember(view, scope);

export const idsOfProject = (view: View, scope: Scope, projectId: number): number[] =>
  scope === 'all'
    ? ids(view, 'SELECT id FROM instances WHERE project_id = ?', projectId)
    : ids(view, 'SELECT id FROM instances WHERE project_id = ? AND +node_id = ?', projectId, scope);

export const idsOfProfile = (view: View, scope: Scope, profileId: number): number[] =>
  scope === 'all'
    ? ids(view, 'SELECT instance_id AS id FROM instances_profiles WHERE profile_id = ?', profileId)
    : ids(
        view,
        'SELECT i.id FROM instances_profiles u CROSS JOIN instances i ON i.id = u.instance_id WHERE u.profile_id = ? AND i.node_id = ?',
        profileId,
        scope,
      );
