import type { View } from '../../store/store.js';

/** Tables and conditions, by the names that Incus uses in its metrics. */
const COUNTED = {
  containers: 'instances WHERE type = 0',
  'virtual-machines': 'instances WHERE type = 1',
  images: 'images',
  profiles: 'profiles',
  networks: 'networks',
  'storage-volumes': 'storage_volumes WHERE type = 2',
} as const;

/** Counts the objects of all projects with one query for each kind. @returns The counts of a project, by its id. */
export function countProjectObjects(view: View): (projectId: number) => (readonly [resource: string, count: number])[] {
  const all = Object.entries(COUNTED).map(([resource, from]) => {
    const rows = view.all<{ id: number; count: number }>(`SELECT project_id AS id, COUNT(*) AS count FROM ${from} GROUP BY project_id`);
    return { resource, counts: new Map(rows.map(({ id, count }) => [id, count])) };
  });
  return (projectId) => all.map(({ resource, counts }) => [resource, counts.get(projectId) ?? 0]);
}
