/** The one answer to "where is the data of this workload?" (decision 156). Root disks are the instances themselves. */
import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { JobPath } from '@incus/api/server/stack-source.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { jobPathsOf } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isWithin, mayReachHost, outermost, sourceOf } from './host-mounts.js';
import { volumesOfStack } from './moved-volumes.js';
import { type Mount, mountsOf } from './workloads.js';

interface Place {
  /** `POOL/NAME` of a volume, or the source of a disk. */
  readonly name: string;
  /** Empty if only a job or an inactive service uses the place. */
  readonly mounts: readonly Mount[];
  /** The user has said that it needs no backup. */
  readonly isExcluded: boolean;
}

export interface VolumePlace extends Place {
  readonly volume: StorageVolumeRecord;
}

/** A path of the host, or Ceph outside a pool. */
export interface PathPlace extends Place {
  /** Why a backup cannot hold it, with the next step. Undefined if it is included or excluded. */
  readonly obstacle: string | undefined;
  /** A backup could hold it, if the user included it. */
  readonly isReadable: boolean;
}

export interface DataPlaces {
  readonly volumes: readonly VolumePlace[];
  /** Without the read-only ones on which the user has not decided. */
  readonly paths: readonly PathPlace[];
}

/** One use of a path, by a disk or by a job. */
interface PathUse {
  readonly name: string;
  readonly mount?: Mount;
  readonly choice: string | undefined;
  readonly isWritable: boolean;
  /** Why the daemon may not read it. */
  readonly barrier: string | undefined;
  /** The step that sets the choice to one of these values. */
  readonly step: (values: readonly string[]) => string;
}

/** Guests mount these to reach the kernel, devices and sockets. */
export const WITHOUT_DATA = /^\/(proc|sys|(var\/)?run(?!\/media)|dev(?=$|\/shm$|\/(bus|dri|dvb|input|net|serial|snd)\b))(\/|$)/;

/** @param stack The set of the instances' stack, such as `compose.shop`. It adds the places of its jobs and inactive services. */
export function dataPlacesOf(view: View, instances: readonly InstanceRecord[], stack?: string): DataPlaces {
  const mounts = instances.flatMap((instance) => mountsOf(view, instance));
  const project = instances[0]?.project ?? '';
  const stackVolumes = stack === undefined ? [] : volumesOfStack(view, project, stack).filter(({ mayBeCopy }) => !mayBeCopy);
  const jobPaths = stack === undefined ? [] : jobPathsOf(view, project, stack);
  const volumes = [...mounts.flatMap(({ volume }) => volume ?? []), ...stackVolumes.flatMap(({ id }) => findVolumeById(view, id) ?? [])];
  const uses = [
    ...mounts.filter(({ volume }) => volume === undefined).map((mount) => useByDisk(view, mount)),
    ...jobPaths.map((path) => useByJob(view, project, path)),
  ];
  return {
    volumes: [...new Map(volumes.map((volume) => [volume.id, volume])).values()].map((volume) => volumePlace(volume, mounts)),
    paths: pathPlaces(uses),
  };
}

/** The paths to read, without those that lie in a different one. */
export const includedPaths = (paths: readonly PathPlace[]): string[] =>
  outermost(paths.filter(({ isExcluded, obstacle }) => !isExcluded && obstacle === undefined).map(({ name }) => name));

/** The excluded paths that a backup of this one would reach. */
export const exclusionsBelow = (paths: readonly PathPlace[], path: string): string[] =>
  paths.filter(({ name, isExcluded }) => isExcluded && name !== path && isWithin(name, path)).map(({ name }) => name);

function volumePlace(volume: StorageVolumeRecord, all: readonly Mount[]): VolumePlace {
  const mounts = all.filter((mount) => mount.volume?.id === volume.id);
  const excludes = ({ disk, instance, isDependent }: Mount): boolean =>
    isFalse(disk['source.backup']) || (!isDependent && instance.expandedConfig['backups.volumes'] === 'dependent');
  return { name: `${volume.pool}/${volume.name}`, volume, mounts, isExcluded: mounts.length > 0 && mounts.every(excludes) };
}

function pathPlaces(all: readonly PathUse[]): PathPlace[] {
  const included = all.filter(({ choice, barrier }) => isTrue(choice) && barrier === undefined).map(({ name }) => name);
  return [...Map.groupBy(all, ({ name }) => name)].flatMap(([name, uses]): PathPlace | [] => {
    const mounts = uses.flatMap(({ mount }) => mount ?? []);
    const place = { name, mounts, isExcluded: false, obstacle: undefined, isReadable: uses.some(({ barrier }) => barrier === undefined) };
    const wanted = uses.find(({ choice }) => isTrue(choice));
    if (wanted === undefined && uses.some(({ choice }) => isFalse(choice))) return { ...place, isExcluded: true };
    if (included.some((path) => isWithin(name, path))) return place;
    const open = wanted ?? uses.find(({ isWritable }) => isWritable && !WITHOUT_DATA.test(name));
    return open === undefined ? [] : { ...place, obstacle: obstacleOf(open) };
  });
}

const obstacleOf = ({ barrier, step }: PathUse): string =>
  barrier === undefined
    ? `It is neither included nor excluded. To choose, ${step(['true', 'false'])}`
    : `${barrier}. Move its data to a volume, or ${step(['false'])}`;

function useByDisk(view: View, mount: Mount): PathUse {
  const { disk, device, instance, isWritable } = mount;
  const name = sourceOf(disk);
  const isReadable = isHostDataDisk(disk) && instance.type === 'container';
  return {
    name,
    mount,
    isWritable,
    choice: disk['source.backup'],
    barrier: isReadable ? barrierIn(view, instance.project, name) : 'Backups hold only the host paths of containers',
    step: (values) => `set source.backup=${values.join(' or ')} on disk ${quote(device)} of instance ${quote(instance.name)}`,
  };
}

function useByJob(view: View, project: string, { service, source, backup }: JobPath): PathUse {
  const name = sourceOf({ source });
  return {
    name,
    isWritable: true,
    choice: backup,
    barrier: barrierIn(view, project, name),
    step: (values) => `give its mount in service ${quote(service)} "x-incus: {backup: ${values.join('}" or "{backup: ')}}"`,
  };
}

function barrierIn(view: View, project: string, path: string): string | undefined {
  if (!mayReachHost(view, project)) return 'Backups hold no host paths of a restricted project';
  return path === '/' || !path.startsWith('/') ? 'Backups cannot hold this path' : undefined;
}
