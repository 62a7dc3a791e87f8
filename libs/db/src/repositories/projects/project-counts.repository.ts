/** What projects hold, and which changed rows alter that. */
import { COUNTED_KEYS } from '@incus/api/projects/project-limits.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { CapturedChange, CellValue } from '../../store/capture.js';
import type { View } from '../../store/store.js';
import { ownersOf } from '../instances/instance-changes.js';

const CUSTOM_VOLUME = 2;

/** Tables and conditions, by the names that Incus uses in its metrics. */
const COUNTED = {
  images: 'images WHERE',
  profiles: 'profiles WHERE',
  networks: 'networks WHERE',
  'storage-volumes': `storage_volumes WHERE type = ${CUSTOM_VOLUME} AND`,
} as const;

/** The objects of a project other than its instances. */
export function countProjectObjects(view: View, projectId: number): Record<string, number> {
  const countOf = (from: string): number =>
    view.get<{ count: number }>(`SELECT COUNT(*) AS count FROM ${from} project_id = ?`, projectId)?.count ?? 0;
  return Object.fromEntries(Object.entries(COUNTED).map(([resource, from]) => [resource, countOf(from)]));
}

/** The instances of a project, or those that use a profile. */
export function instanceIdsOf(view: View, kind: 'project' | 'profile', id: number): number[] {
  const sql = {
    project: 'SELECT id FROM instances WHERE project_id = ?',
    profile: 'SELECT instance_id AS id FROM instances_profiles WHERE profile_id = ?',
  }[kind];
  return view.all<{ id: number }>(sql, id).map((row) => row.id);
}

export const projectIdOfInstance = (view: View, id: number): number | undefined =>
  view.get<{ id: number }>('SELECT project_id AS id FROM instances WHERE id = ?', id)?.id;

/** `rest`: what a project holds besides instances. Without an ID, that of any project. */
export type UsageChange =
  | { readonly of: 'instance' | 'profile' | 'project'; readonly id: number }
  | { readonly of: 'rest'; readonly projectId: number | undefined };

/** An instance that was kept ready counts once a run holds it. */
const USAGE_KEYS = [...COUNTED_KEYS, LIFETIME_KEYS.holder];
const OF_INSTANCES = /^(instances|instances_profiles|(instances|profiles)_devices(_config)?|projects|projects_config)$/;
const OF_THE_REST =
  /^(images|images_charges|profiles|networks|storage_pools|storage_buckets|(instances|storage_volumes|storage_buckets)_backups)$/;
/** An update of other columns, such as the time of an image's last use, changes no usage. */
const COUNTED_COLUMNS = ['project_id', 'name', 'size'];

const restOf = (projectId: CellValue | undefined): UsageChange => ({
  of: 'rest',
  projectId: typeof projectId === 'number' ? projectId : undefined,
});

/** @param view The state after the change, or a later one. */
export function usageChangesOf(view: View, change: CapturedChange): UsageChange[] {
  const { table, before, after } = change;
  const rows = [before, after].filter((row) => row !== undefined);
  const hasKey = (keys: readonly string[]): boolean => rows.some(({ key }) => keys.includes(String(key)));
  if (OF_INSTANCES.test(table) || (/^(instances|profiles)_config$/.test(table) && hasKey(USAGE_KEYS))) {
    const owners = (ownersOf(view, change) ?? []).flatMap((owner) => (owner.kind === 'tie' ? [] : { of: owner.kind, id: owner.id }));
    // The exports of an instance go with it to a different project.
    const hasMoved = table === 'instances' && rows.length === 2 && before?.['project_id'] !== after?.['project_id'];
    return [...owners, ...(hasMoved ? rows.map((row) => restOf(row['project_id'])) : [])];
  }
  if (table === 'storage_volumes') return rows.filter(({ type }) => type === CUSTOM_VOLUME).map((row) => restOf(row['project_id']));
  if (table === 'storage_buckets_config') return hasKey(['size']) ? [restOf(undefined)] : [];
  if (table === 'storage_volumes_config' && hasKey(['size'])) {
    const sql = 'SELECT project_id AS id FROM storage_volumes WHERE id = ? AND type = ?';
    return view.all<{ id: number }>(sql, rows[0]?.['storage_volume_id'] ?? null, CUSTOM_VOLUME).map(({ id }) => restOf(id));
  }
  if (!OF_THE_REST.test(table)) return [];
  if (rows.length === 2 && COUNTED_COLUMNS.every((column) => before?.[column] === after?.[column])) return [];
  return rows.map((row) => restOf(row['project_id']));
}
