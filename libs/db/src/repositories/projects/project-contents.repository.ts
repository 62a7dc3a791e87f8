import type { CountedInstance, CountedProfile, CountedVolume, ProjectContents } from '@incus/api/projects/project-limits.js';
import type { View } from '../../store/store.js';
import { configJson, devicesJson, parseConfig, parseDevices } from '../core/config-rows.js';
import { expand } from '../instances/instance-expansion.js';
import { instanceRows } from '../instances/instance-rows.js';
import { getProject, type ProjectRecord } from './projects.repository.js';
import type { JudgedInstance } from '../admission/judged.js';
import { listBuckets } from '../storage/storage-bucket-rows.js';
import { chargedBytesOf } from '../images/image-charges.repository.js';
import { exportBytesOf } from '../storage/exports.repository.js';

/** Numbers of types, as in the `type` columns of instances and volumes. */
const VIRTUAL_MACHINE = 1;
const CUSTOM_VOLUME = 2;

/** What a project holds, as far as limits and restrictions go. @throws Fault `not-found` */
export function projectContents(view: View, name: string): ProjectContents {
  return contentsOf(view, getProject(view, name));
}

export function contentsOf(view: View, project: ProjectRecord): ProjectContents {
  return {
    project,
    instances: judgedInstances(view, 'pr.id = ?', [project.id]).map(
      ({ name, type, expandedConfig, expandedDevices }): CountedInstance => ({
        name,
        type,
        config: expandedConfig,
        devices: expandedDevices,
      }),
    ),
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
