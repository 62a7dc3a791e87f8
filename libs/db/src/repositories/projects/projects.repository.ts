import { conflict, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { projects } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';
import { listBuckets } from '../storage/storage-bucket-rows.js';

export interface ProjectRecord {
  readonly id: number;
  readonly name: string;
  readonly description: string;
  readonly config: ConfigMap;
}

const SELECT = `SELECT p.id, p.name, p.description, ${configJson('projects_config', 'project_id', 'p.id')} AS config FROM projects p`;

interface Row extends Omit<ProjectRecord, 'config'> {
  readonly config: string;
}

const record = (row: Row): ProjectRecord => ({ ...row, config: parseConfig(row.config) });

export const listProjects = (view: View): ProjectRecord[] => view.all<Row>(`${SELECT} ORDER BY p.name`).map(record);

export function findProject(view: View, name: string): ProjectRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE p.name = ?`, name);
  return row === undefined ? undefined : record(row);
}

/** @throws Fault `not-found` */
export function getProject(view: View, name: string): ProjectRecord {
  const project = findProject(view, name);
  if (project === undefined) throw notFound('Project not found', coded('missing project'));
  return project;
}

/**
 * The present names of projects, by the names that they had at the upgrade from release 0.2.0, whose backups record no project ID.
 * A project that was created later is not in it.
 */
export function projectsByUpgradeName(view: View): Map<string, string> {
  const rows = view.all<{ former: string; name: string }>(
    'SELECT u.name AS former, p.name FROM projects_upgrade_names u JOIN projects p ON p.id = u.project_id',
  );
  return new Map([[DEFAULT_PROJECT_NAME, DEFAULT_PROJECT_NAME], ...rows.map(({ former, name }) => [former, name] as const)]);
}

/** What a project may have of its own instead of using what the default project has. */
export type ProjectFeature = 'images' | 'networks' | 'networks.zones' | 'profiles' | 'storage.buckets' | 'storage.volumes';

export const DEFAULT_PROJECT_NAME = 'default';

/**
 * The project whose objects of a kind a project uses: its own where `features.FEATURE` is true, else those of the default project.
 * @throws Fault `not-found` when the project does not exist.
 */
export const effectiveProject = (view: View, project: string, feature: ProjectFeature): string =>
  effectiveProjectOf(getProject(view, project), feature);

/** As {@link effectiveProject}, for a project already read. */
export const effectiveProjectOf = (project: Pick<ProjectRecord, 'name' | 'config'>, feature: ProjectFeature): string =>
  isTrue(project.config[`features.${feature}`] ?? '') ? project.name : DEFAULT_PROJECT_NAME;

/** Something that belongs to a project: its path below /1.0. */
export type ProjectUser = readonly string[];

/** Everything in a project, in the order of the contract. */
export const projectUsers = (view: View, project: Pick<ProjectRecord, 'id'>): ProjectUser[] => [
  ...view
    .all<{ name: string }>('SELECT name FROM instances WHERE project_id = ? ORDER BY name', project.id)
    .map(({ name }) => ['instances', name]),
  ...usersBesideInstances(view, project),
];

export const hasInstances = (view: View, project: Pick<ProjectRecord, 'id'>): boolean =>
  view.get('SELECT 1 FROM instances WHERE project_id = ?', project.id) !== undefined;

export function usersBesideInstances(view: View, project: Pick<ProjectRecord, 'id'>): ProjectUser[] {
  const names = (sql: string): string[] => view.all<{ name: string }>(sql, project.id).map((row) => row.name);
  const volumes = view.all<{ name: string; pool: string }>(
    `SELECT v.name, p.name AS pool FROM storage_volumes v JOIN storage_pools p ON p.id = v.storage_pool_id
     WHERE v.project_id = ? AND v.type = 2 ORDER BY v.name, p.name`,
    project.id,
  );
  return [
    ...names('SELECT fingerprint AS name FROM images WHERE project_id = ? ORDER BY fingerprint').map((name) => ['images', name]),
    ...names('SELECT name FROM networks WHERE project_id = ? ORDER BY name').map((name) => ['networks', name]),
    ...names('SELECT name FROM networks_acls WHERE project_id = ? ORDER BY name').map((name) => ['network-acls', name]),
    ...names('SELECT name FROM networks_address_sets WHERE project_id = ? ORDER BY name').map((name) => ['network-address-sets', name]),
    ...names('SELECT name FROM networks_zones WHERE project_id = ? ORDER BY name').map((name) => ['network-zones', name]),
    ...names('SELECT name FROM profiles WHERE project_id = ? ORDER BY name').map((name) => ['profiles', name]),
    ...listBuckets(view, { projectId: project.id }).map(({ pool, name }) => ['storage-pools', pool, 'buckets', name]),
    ...volumes.map(({ pool, name }) => ['storage-pools', pool, 'volumes', 'custom', name]),
  ];
}

export interface ProjectVolume {
  readonly pool: string;
  readonly name: string;
  /** Name of the member that has it; empty: all of them see it. */
  readonly member: string;
}

/** The custom volumes of a project, those that have one name on several members each for itself. */
export const projectVolumes = (view: View, project: Pick<ProjectRecord, 'id'>): ProjectVolume[] =>
  view.all<ProjectVolume>(
    `SELECT v.name, p.name AS pool, IFNULL(n.name, '') AS member FROM storage_volumes v JOIN storage_pools p ON p.id = v.storage_pool_id
     LEFT JOIN nodes n ON n.id = v.node_id WHERE v.project_id = ? AND v.type = 2 ORDER BY v.name, p.name, n.name`,
    project.id,
  );

/** Keys of the members that have instances, custom volumes or buckets of a project. */
export const holdersOfProject = (view: View, project: Pick<ProjectRecord, 'id'>): number[] =>
  view
    .all<{ node_id: number }>(
      `SELECT node_id FROM instances WHERE project_id = ?
       UNION SELECT node_id FROM storage_volumes WHERE project_id = ? AND type = 2 AND node_id IS NOT NULL ORDER BY node_id`,
      project.id,
      project.id,
    )
    .map((row) => row.node_id)
    .concat(listBuckets(view, { projectId: project.id }).flatMap(({ nodeId }) => nodeId ?? []));

export interface ProjectContent {
  readonly description: string;
  readonly config: ConfigMap;
}

/** @returns The new key. @throws Fault `conflict` */
export async function insertProject(tx: Tx, name: string, content: ProjectContent): Promise<number> {
  if (findProject(tx, name) !== undefined) throw conflict(`A project named ${quote(name)} already exists`, coded('name-taken'));
  const id = tx.nextId('projects');
  await tx.manager.insert(projects, { id, name, description: content.description });
  replaceConfig(tx, { table: 'projects_config', owner: 'project_id', id }, content.config);
  return id;
}

export async function updateProject(tx: Tx, id: number, content: ProjectContent): Promise<void> {
  await tx.manager.update(projects, { id }, { description: content.description });
  replaceConfig(tx, { table: 'projects_config', owner: 'project_id', id }, content.config);
}

export async function renameProject(tx: Tx, id: number, name: string): Promise<void> {
  await tx.manager.update(projects, { id }, { name });
}

export async function deleteProject(tx: Tx, id: number): Promise<void> {
  await tx.manager.delete(projects, { id });
}

/**
 * Makes the images of the default project apply a profile of another project as well: the default one of a project that
 * uses those images with profiles of its own.
 */
export function shareDefaultImages(tx: Tx, profileId: number): void {
  tx.run(
    'INSERT OR IGNORE INTO images_profiles (image_id, profile_id) SELECT i.id, ? FROM images i JOIN projects p ON p.id = i.project_id WHERE p.name = ? ORDER BY i.id',
    profileId,
    DEFAULT_PROJECT_NAME,
  );
}
