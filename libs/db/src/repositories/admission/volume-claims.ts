/** Custom volumes that the disk devices of instances name: they exist, suit the device, and a block or dependent volume has one user. */
import { faultFrom, invalid, notFound } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { judgedInstances } from '../projects/project-contents.repository.js';
import { effectiveProject } from '../projects/projects.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '../storage/storage-volume-rows.js';
import type { View } from '../../store/store.js';
import type { Change, JudgedInstance } from './judged.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';
import { ownerOfDependent } from '../storage/dependent-volumes.js';

type VolumeName = Pick<StorageVolumeRecord, 'pool' | 'project' | 'name'>;

export type ArrivingName = Pick<VolumeName, 'pool' | 'name'>;

/** Disks whose source is a custom volume, by device name. */
export const volumeDisks = (devices: DevicesMap): [string, ConfigMap][] =>
  Object.entries(devices).filter(([, device]) => device['type'] === 'disk' && Boolean(device['pool']) && Boolean(device['source']));

/** A source may name a directory inside the volume: VOLUME/PATH. */
export const volumeNameOf = (disk: ConfigMap): string => disk['source']?.split('/')[0] ?? '';

/** Two guests that write to one file system destroy it. */
export const isExclusive = ({ contentType, config }: Pick<StorageVolumeRecord, 'contentType' | 'config'>): boolean =>
  contentType === 'block' && !isTrue(config['security.shared']);

/** Looks each project and volume up once: a profile may have thousands of instances. */
class Volumes {
  private readonly projects = new Map<string, string>();
  private readonly found = new Map<string, StorageVolumeRecord | undefined>();
  private readonly owners = new Map<number, number | undefined>();

  constructor(private readonly view: View) {}

  nameIn({ project }: JudgedInstance, disk: ConfigMap): VolumeName {
    const owner = this.projects.get(project) ?? effectiveProject(this.view, project, 'storage.volumes');
    this.projects.set(project, owner);
    return { pool: disk['pool'] ?? '', project: owner, name: volumeNameOf(disk) };
  }

  /** Members may each have a volume of one name; the instance gets that of its own member. */
  of(instance: JudgedInstance, disk: ConfigMap): StorageVolumeRecord | undefined {
    const key = { ...this.nameIn(instance, disk), type: 'custom' } as const;
    const known = JSON.stringify([key, instance.nodeId]);
    if (!this.found.has(known))
      this.found.set(known, findStorageVolume(this.view, { ...key, nodeId: instance.nodeId }) ?? findStorageVolume(this.view, key));
    return this.found.get(known);
  }

  /** The ID of the instance that a dependent volume belongs to. */
  ownerOf(volume: StorageVolumeRecord): number | undefined {
    if (!this.owners.has(volume.id)) this.owners.set(volume.id, ownerOfDependent(this.view, volume)?.id);
    return this.owners.get(volume.id);
  }

  isAttached(volume: StorageVolumeRecord, instance: JudgedInstance): boolean {
    return volumeDisks(instance.expandedDevices).some(([, disk]) => this.of(instance, disk)?.id === volume.id);
  }
}

/** Instances that name the volume in a device of their own or of a profile, on any member. */
export function instancesNaming(view: View, volume: VolumeName): JudgedInstance[] {
  const owners = (kind: string, one: string): string =>
    `SELECT d.${one}_id FROM ${kind}_devices d JOIN ${kind}_devices_config c ON c.${one}_device_id = d.id
     WHERE c.key = 'source' AND (c.value = ? OR substr(c.value, 1, length(?)) = ?)`;
  const names = [volume.name, `${volume.name}/`, `${volume.name}/`];
  const where = `(i.id IN (${owners('instances', 'instance')})
    OR i.id IN (SELECT instance_id FROM instances_profiles WHERE profile_id IN (${owners('profiles', 'profile')})))`;
  const volumes = new Volumes(view);
  const isIt = ({ pool, project, name }: VolumeName): boolean => pool === volume.pool && project === volume.project && name === volume.name;
  return judgedInstances(view, where, [...names, ...names]).filter((instance) =>
    volumeDisks(instance.expandedDevices).some(([, disk]) => isIt(volumes.nameIn(instance, disk))),
  );
}

/** Instances that get this very volume when they start. */
export function holdersOf(view: View, volume: StorageVolumeRecord): JudgedInstance[] {
  const volumes = new Volumes(view);
  return instancesNaming(view, volume).filter((instance) => volumes.isAttached(volume, instance));
}

/** The block volumes of an instance that no other instance may use, by device name. */
export function exclusiveVolumesOf(view: View, instance: JudgedInstance): [string, StorageVolumeRecord][] {
  const volumes = new Volumes(view);
  return volumeDisks(instance.expandedDevices).flatMap(([name, disk]): [string, StorageVolumeRecord][] => {
    const volume = volumes.of(instance, disk);
    return volume !== undefined && isExclusive(volume) ? [[name, volume]] : [];
  });
}

/**
 * Judges the disks that are new or that lead to another volume than before. Disks that stay as they are keep working.
 * @param changes All instances that change together, such as the users of a profile.
 * @param arriving Volumes that will be created with the instance. The transaction that writes them judges their disks.
 * @throws Fault `invalid` or `not-found` that names the device
 */
export function requireVolumes(view: View, changes: readonly Change<JudgedInstance>[], arriving: readonly ArrivingName[] = []): void {
  const volumes = new Volumes(view);
  const changing = new Set(changes.map(({ before }) => before?.id));
  const hasRival = (volume: StorageVolumeRecord, instance: JudgedInstance): boolean =>
    changes.some(({ after }) => after !== instance && volumes.isAttached(volume, after)) ||
    holdersOf(view, volume).some(({ id }) => !changing.has(id));
  for (const { before, after } of changes) {
    for (const [name, disk] of volumeDisks(after.expandedDevices)) {
      if (arriving.some((one) => one.pool === disk['pool'] && one.name === volumeNameOf(disk))) continue;
      const volume = volumes.of(after, disk);
      const former = before?.expandedDevices[name] ?? {};
      const isSame = before !== undefined && ['pool', 'source', 'path', 'dependent'].every((option) => former[option] === disk[option]);
      const isDetached = isFalse(disk['attached']);
      if (isSame && volumes.of(before, former)?.id === volume?.id && (isDetached || !isFalse(former['attached']))) continue;
      // The volume of a detached disk may stay behind when the instance moves.
      if (isDetached && !isDependentDisk(disk) && volume === undefined && (isSame || before === undefined)) continue;
      try {
        if (volume === undefined) throw missing(volumes.nameIn(after, disk));
        requireSuitable(volume, after, disk);
        const owner = volumes.ownerOf(volume);
        if (isDependentDisk(disk) && owner === undefined && (volume.nodeId ?? after.nodeId) !== after.nodeId)
          throw invalid(`Volume ${quote(volume.name)} is on cluster member ${quote(volume.location)}, and the instance is not`);
        if (owner === undefined ? isDependentDisk(disk) && hasRival(volume, after) : owner !== before?.id)
          throw invalid(`Cannot add dependent custom storage volume ${quote(volume.name)} to more than one instance`);
        const isHeld = before !== undefined && volumes.isAttached(volume, before);
        if (isExclusive(volume) && !isHeld && hasRival(volume, after))
          throw invalid('Cannot add un-shared custom storage block volume to more than one instance');
      } catch (error) {
        throw faultFrom(`Failed add validation for device ${quote(name)}`, error);
      }
    }
  }
}

const missing = ({ pool, project, name }: VolumeName): Error =>
  notFound(
    `Failed loading custom volume: Storage pool volume not found: project ${quote(project)} has no volume ${quote(name)} in pool ${quote(pool)}. Create, copy or import it first`,
  );

function requireSuitable({ contentType }: StorageVolumeRecord, { type }: JudgedInstance, disk: ConfigMap): void {
  if (contentType === 'filesystem') {
    // For containers, the validation of devices refuses it, except where an earlier version stored it.
    if (!disk['path'] && type !== 'container') throw invalid('Custom filesystem volumes require a path to be defined');
    return;
  }
  const what = contentType === 'iso' ? 'ISO' : 'block';
  if (type === 'container') throw invalid(`Custom ${what} volumes cannot be used on containers`);
  if (disk['path']) throw invalid(`Custom ${what} volumes cannot have a path defined`);
  if (disk['source']?.includes('/') === true) throw invalid(`Custom ${what} volumes have no directories that could be attached`);
}
