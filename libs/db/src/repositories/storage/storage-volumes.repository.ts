import { conflict, notFound } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { admitVolume } from '../admission/admission.js';
import { requireBackupsAllowed, requireSnapshotsAllowed } from '../admission/project-rules.js';
import { storageVolumes } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { devicesJson, parseDevices, replaceConfig, replaceDevices } from '../core/config-rows.js';
import { effectiveProjectOf, listProjects } from '../projects/projects.repository.js';

export {
  findStorageVolume,
  findVolumeById,
  getStorageVolume,
  isVolumeContentType,
  isVolumeType,
  listStorageVolumes,
  membersOfVolume,
  type StorageVolumeRecord,
  type VolumeContentType,
  type VolumeKey,
  type VolumeTypeName,
} from './storage-volume-rows.js';
import {
  CONTENT_TYPES,
  findStorageVolume,
  findVolumeById,
  type StorageVolumeRecord,
  TYPES,
  type VolumeContentType,
  type VolumeKey,
} from './storage-volume-rows.js';
import { refuseWitness } from '../cluster/witnesses.js';
import { withoutDependentKey } from './dependent-volumes.js';

export interface NewStorageVolume extends VolumeKey {
  readonly nodeId: number;
  readonly contentType: VolumeContentType;
  readonly description: string;
  readonly createdAt: string;
  readonly config: ConfigMap;
}

/** @throws Fault `conflict` when the name is taken, `not-found` when pool or project do not exist, `invalid` when the project may not have it. */
export async function insertStorageVolume(tx: Tx, volume: NewStorageVolume): Promise<void> {
  if (findStorageVolume(tx, volume) !== undefined) throw conflict('Volume by that name already exists');
  refuseWitness(tx, volume.nodeId, 'storage volumes');
  admitVolume(tx, volume);
  const id = tx.nextId('storage_volumes');
  tx.run(
    `INSERT INTO storage_volumes (id, name, storage_pool_id, node_id, type, description, project_id, content_type, creation_date)
     VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    id,
    volume.name,
    keyOf(tx, 'storage_pools', volume.pool, 'Storage pool not found'),
    volume.nodeId,
    TYPES.indexOf(volume.type),
    volume.description,
    keyOf(tx, 'projects', volume.project, 'Project not found'),
    CONTENT_TYPES.indexOf(volume.contentType),
    volume.createdAt,
  );
  replaceConfig(tx, { table: 'storage_volumes_config', owner: 'storage_volume_id', id }, withoutDependentKey(volume.config));
}

function keyOf(view: View, table: 'storage_pools' | 'projects', name: string, missing: string): number {
  const row = view.get<{ id: number }>(`SELECT id FROM ${table} WHERE name = ?`, name);
  if (row === undefined) throw notFound(missing);
  return row.id;
}

/** @throws Fault `invalid` when the project of a custom volume may not have it as it is now */
export async function updateStorageVolume(
  tx: Tx,
  id: number,
  content: { readonly description: string; readonly config: ConfigMap },
): Promise<void> {
  const before = existing(tx, id);
  admitVolume(tx, { ...before, config: content.config }, before);
  await tx.manager.update(storageVolumes, { id }, { description: content.description });
  replaceConfig(tx, { table: 'storage_volumes_config', owner: 'storage_volume_id', id }, withoutDependentKey(content.config));
}

function existing(view: View, id: number): StorageVolumeRecord {
  const volume = findVolumeById(view, id);
  if (volume === undefined) throw notFound('Storage pool volume not found');
  return volume;
}

export async function renameStorageVolume(tx: Tx, id: number, name: string): Promise<void> {
  await tx.manager.update(storageVolumes, { id }, { name });
}

/** For a custom volume in a pool that members share: nothing is copied. */
export function giveVolumeToMember(tx: Tx, id: number, nodeId: number): void {
  refuseWitness(tx, nodeId, 'storage volumes');
  tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', nodeId, id);
}

type VolumePlace = Pick<VolumeKey, 'pool' | 'project' | 'name'>;

/** @throws Fault when the project may not have the custom volume there, with its snapshots and backups */
export function admitVolumeMove(view: View, from: StorageVolumeRecord, { pool, project, name }: VolumePlace): void {
  admitVolume(view, { ...from, pool, project, name }, from);
  if (project === from.project) return;
  const count = (table: string): number =>
    view.get<{ count: number }>(`SELECT COUNT(*) AS count FROM ${table} WHERE storage_volume_id = ?`, from.id)?.count ?? 0;
  requireSnapshotsAllowed(view, project, count('storage_volumes_snapshots'));
  requireBackupsAllowed(view, project, count('storage_volumes_backups'));
}

/** Its snapshots go with it, and the devices of its users follow. @throws Fault as {@link admitVolumeMove} */
export async function moveStorageVolume(tx: Tx, id: number, to: VolumePlace): Promise<void> {
  const from = existing(tx, id);
  admitVolumeMove(tx, from, to);
  renameInDevices(tx, customVolumeUsers(tx, from), to);
  await tx.manager.update(
    storageVolumes,
    { id },
    {
      name: to.name,
      storage_pool_id: keyOf(tx, 'storage_pools', to.pool, 'Storage pool not found'),
      project_id: keyOf(tx, 'projects', to.project, 'Project not found'),
    },
  );
}

export async function deleteStorageVolume(tx: Tx, id: number): Promise<void> {
  tx.run('DELETE FROM storage_volumes WHERE id = ?', id);
}

/** Fingerprints of a project's images. */
export const imageFingerprints = (view: View, project: string): Set<string> =>
  new Set(
    view
      .all<{ fingerprint: string }>('SELECT i.fingerprint FROM images i JOIN projects p ON p.id = i.project_id WHERE p.name = ?', project)
      .map((row) => row.fingerprint),
  );

/** An instance or profile with disk devices that attach a custom volume. */
export interface VolumeUser {
  readonly kind: 'instances' | 'profiles';
  readonly id: number;
  readonly project: string;
  readonly name: string;
  /** Names of those devices. */
  readonly devices: readonly string[];
}

/**
 * Who names a custom volume in a disk device of its own. Devices name volumes of the project that their owner's custom
 * volumes are in.
 */
export function customVolumeUsers(view: View, volume: Pick<VolumeKey, 'pool' | 'project' | 'name'>): VolumeUser[] {
  const projects = new Set(
    listProjects(view)
      .filter((project) => effectiveProjectOf(project, 'storage.volumes') === volume.project)
      .map((project) => project.name),
  );
  return [...attachments(view, 'instances', 'instance', volume), ...attachments(view, 'profiles', 'profile', volume)].filter((user) =>
    projects.has(user.project),
  );
}

function attachments(view: View, kind: VolumeUser['kind'], one: string, volume: Pick<VolumeKey, 'pool' | 'name'>): VolumeUser[] {
  // A source may name a directory inside the volume: VOLUME/PATH.
  const rows = view.all<{ id: number; name: string; project: string; devices: string }>(
    `SELECT o.id, o.name, pr.name AS project, json_group_array(d.name) AS devices FROM ${kind} o JOIN projects pr ON pr.id = o.project_id
     JOIN ${kind}_devices d ON d.${one}_id = o.id AND d.type = 2
     JOIN ${kind}_devices_config pool ON pool.${one}_device_id = d.id AND pool.key = 'pool' AND pool.value = ?
     JOIN ${kind}_devices_config source ON source.${one}_device_id = d.id AND source.key = 'source' AND (source.value = ? OR substr(source.value, 1, length(?) + 1) = ? || '/')
     GROUP BY o.id ORDER BY pr.name, o.name`,
    volume.pool,
    volume.name,
    volume.name,
    volume.name,
  );
  return rows.map((row) => ({
    kind,
    id: row.id,
    project: row.project,
    name: row.name,
    devices: (JSON.parse(row.devices) as string[]).sort(),
  }));
}

/** Makes the devices of a volume's users name it by its new pool and name. */
function renameInDevices(tx: Tx, users: readonly VolumeUser[], to: Pick<VolumeKey, 'pool' | 'name'>): void {
  for (const user of users) {
    const one = user.kind === 'instances' ? 'instance' : 'profile';
    const parts = { prefix: user.kind, owner: `${one}_id`, deviceColumn: `${one}_device_id`, id: user.id };
    const row = tx.get<{ devices: string }>(
      `SELECT ${devicesJson(parts.prefix, parts.owner, parts.deviceColumn, 'o.id')} AS devices FROM ${user.kind} o WHERE o.id = ?`,
      user.id,
    );
    const devices: DevicesMap = parseDevices(row?.devices ?? '{}');
    for (const name of user.devices) {
      const device = devices[name];
      if (device === undefined) continue;
      device['pool'] = to.pool;
      device['source'] = [to.name, ...(device['source'] ?? '').split('/').slice(1)].join('/');
    }
    replaceDevices(tx, parts, devices);
  }
}
