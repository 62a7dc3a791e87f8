import {
  COUNTED_KEYS,
  type CountedInstance,
  type CountedProfile,
  type CountedVolume,
  type ProjectContents,
} from '@incus/api/projects/project-limits.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { View } from '../../store/store.js';
import { configJson, devicesJson, parseConfig, parseDevices } from '../core/config-rows.js';
import { expand } from '../instances/instance-expansion.js';
import { instanceRows } from '../instances/instance-rows.js';
import { getProject, type ProjectRecord } from './projects.repository.js';
import type { JudgedInstance } from '../admission/judged.js';
import { listBuckets } from '../storage/storage-bucket-rows.js';
import { chargedBytesOf } from '../images/image-charges.repository.js';
import { exportBytesOf } from '../storage/exports.repository.js';
import { mayBeService, policyOfService } from '../stacks/stack-policy.repository.js';
import { sharedFact } from '../../store/shared-facts.js';
import { KEPT_READY, NOT_KEPT_READY } from '../instances/kept-ready.repository.js';

/** Numbers of types, as in the `type` columns of instances and volumes. */
const VIRTUAL_MACHINE = 1;
const CUSTOM_VOLUME = 2;

/** What a project holds, as far as limits and restrictions go. @throws Fault `not-found` */
export function projectContents(view: View, name: string): ProjectContents {
  const project = getProject(view, name);
  const instances = instancesOf(view, project).map((instance) => withStackKeys(view, instance));
  return contentsOf(view, project, instances);
}

const instancesOf = (view: View, { id }: ProjectRecord): JudgedInstance[] => judgedInstances(view, `pr.id = ? AND ${NOT_KEPT_READY}`, [id]);

function withStackKeys(view: View, instance: JudgedInstance): JudgedInstance {
  const { id, config, expandedConfig } = instance;
  if (id === undefined || !mayBeService(config[APPLY_KEYS.set])) return instance;
  return { ...instance, expandedConfig: { ...expandedConfig, ...policyOfService(view, id, config, expandedConfig), ...config } };
}

/** @param instances By default without the keys of their stacks: a forbidden key that a stack has adopted must not block its own removal. */
export function contentsOf(view: View, project: ProjectRecord, instances = instancesOf(view, project)): ProjectContents {
  return { ...contentsWithoutInstances(view, project), instances: instances.map(countedInstance) };
}

export const countedInstance = ({ name, type, expandedConfig, expandedDevices }: JudgedInstance): CountedInstance => ({
  name,
  type,
  config: expandedConfig,
  devices: expandedDevices,
});

/** How many instances of each type a project has. @param without The names of those that do not count. */
export function instanceCountsOf(view: View, project: ProjectRecord, without: readonly string[]): Record<CountedInstance['type'], number> {
  const row = view.get<{ instances: number; vms: number }>(
    `SELECT count(*) AS instances, total(type = ${VIRTUAL_MACHINE}) AS vms FROM instances i
     WHERE project_id = ? AND name NOT IN (SELECT value FROM json_each(?)) AND NOT ${KEPT_READY}`,
    project.id,
    JSON.stringify(without),
  );
  const { instances = 0, vms = 0 } = row ?? {};
  return { container: instances - vms, 'virtual-machine': vms };
}

export function contentsWithoutInstances(view: View, project: ProjectRecord): ProjectContents {
  return {
    project,
    instances: [],
    profiles: profileRows(view, 'p.project_id = ?', project.id),
    files: project.config['limits.disk'] ? { images: imageBytesOf(view, project.id), backups: exportBytesOf(view, project.id) } : undefined,
    volumes: view
      .all<{ id: number; name: string; pool: string; config: string }>(
        `SELECT v.id, v.name, sp.name AS pool, ${configJson('storage_volumes_config', 'storage_volume_id', 'v.id')} AS config
         FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id WHERE v.project_id = ? AND v.type = ? ORDER BY v.id`,
        project.id,
        CUSTOM_VOLUME,
      )
      .map((row): CountedVolume => ({ ...row, config: parseConfig(row.config) }))
      .concat(listBuckets(view, { projectId: project.id }).map((bucket) => ({ ...bucket, kind: 'bucket' }))),
  };
}

/** Each project that has an image counts it in full: the others can delete theirs. */
const imageBytesOf = (view: View, projectId: number): number =>
  (view.get<{ bytes: number | null }>('SELECT SUM(size) AS bytes FROM images WHERE project_id = ?', projectId)?.bytes ?? 0) +
  chargedBytesOf(view, projectId);

function profileRows(view: View, where: string, id: number): CountedProfile[] {
  const rows = view.all<{ name: string; config: string; devices: string }>(
    `SELECT p.name, ${configJson('profiles_config', 'profile_id', 'p.id')} AS config,
     ${devicesJson('profiles', 'profile_id', 'profile_device_id', 'p.id')} AS devices FROM profiles p WHERE ${where} ORDER BY p.name`,
    id,
  );
  return rows.map((row) => ({ name: row.name, config: parseConfig(row.config), devices: parseDevices(row.devices) }));
}

/**
 * Instances with their profiles applied, by project and name.
 * @param where Condition on `i`, `pr` or `n`. @param contents Profiles to apply instead of the stored ones, by id.
 */
export function judgedInstances(
  view: View,
  where: string,
  params: readonly (string | number)[],
  contents: ReadonlyMap<number, CountedProfile> = new Map(),
): JudgedInstance[] {
  const known = new Map(contents);
  const profileOf = (id: number): CountedProfile => {
    const profile = known.get(id) ?? profileRows(view, 'p.id = ?', id)[0] ?? { name: '', config: {}, devices: {} };
    known.set(id, profile);
    return profile;
  };
  return instanceRows(view, where, ...params).map((row) => {
    const own = { config: parseConfig(row.config), devices: parseDevices(row.devices) };
    const { config: expandedConfig, devices: expandedDevices } = expand(own, row.profiles.map(profileOf));
    const type = row.type === VIRTUAL_MACHINE ? 'virtual-machine' : 'container';
    return { id: row.id, project: row.project, name: row.name, type, nodeId: row.nodeId, ...own, expandedConfig, expandedDevices };
  });
}

/** All that the usage of each of these instances depends on, as a text that equal instances share. */
export function countedForms(view: View, ids: readonly number[]): { id: number; projectId: number; form: string }[] {
  const profiles = 'SELECT json_group_array(profile_id ORDER BY apply_order) FROM instances_profiles WHERE instance_id = i.id';
  const config = `SELECT json_group_object(key, value) FROM instances_config
    WHERE instance_id = i.id AND key IN (${COUNTED_KEYS.map((key) => `'${key}'`).join()})`;
  const devices = devicesJson('instances', 'instance_id', 'instance_device_id', 'i.id');
  return view.all(
    `SELECT i.id, i.project_id AS projectId, json_array(i.type, json((${profiles})), (${config}) || '', ${devices} || '') AS form
     FROM json_each(?) wanted CROSS JOIN instances i ON i.id = wanted.value WHERE ${NOT_KEPT_READY}`,
    JSON.stringify(ids),
  );
}

const countedProfile = sharedFact((view: View, id: number) => profileRows(view, 'p.id = ?', id));

/** @param form From {@link countedForms}. */
export function countedInstanceOf(view: View, form: string): CountedInstance {
  const [type, profiles, config, devices] = JSON.parse(form) as [number, number[], string, string];
  const own = { config: parseConfig(config), devices: parseDevices(devices) };
  const expanded = expand(
    own,
    profiles.flatMap((id) => countedProfile(view, id)),
  );
  return { name: '', type: type === VIRTUAL_MACHINE ? 'virtual-machine' : 'container', ...expanded };
}
