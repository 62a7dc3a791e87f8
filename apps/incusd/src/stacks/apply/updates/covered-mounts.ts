/** Which mounts of a stack a checkpoint covers. */
import type { ApplyObject } from '@incus/api/server/apply.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Checkpoint } from '@incus/db/repositories/stacks/stacks.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Mount, mountsOf } from '../../../projects/stacks/workloads.js';
import { hostMountsOn, isWithin, mayReachHost, outermost, overlap, sourceOf, writersOf } from '../../../projects/stacks/host-mounts.js';

export const writableHostDisks = (devices: DevicesMap): ConfigMap[] =>
  Object.values(devices).filter((disk) => isHostDataDisk(disk) && !isTrue(disk['readonly']));

export const writableMounts = (view: View, services: readonly InstanceRecord[]): Mount[] =>
  services.flatMap((service) => mountsOf(view, service)).filter(({ isWritable }) => isWritable);

export const mountTitle = ({ volume, disk }: Mount): string =>
  volume === undefined ? `host path ${sourceOf(disk)}` : `volume ${volume.pool}/${volume.name}`;

/** The member whose host paths a checkpoint copies. */
export const memberOf = (services: readonly InstanceRecord[]): number =>
  (services.find(({ expandedDevices }) => writableHostDisks(expandedDevices).length > 0) ?? services[0])?.nodeId ?? 0;

/** The ID of a volume, or a path of the host. */
export type DataKey = number | string;

/** @returns What has the files of the mount in the checkpoint. */
export function coverOf({ volumes, hostPaths = [], member }: Checkpoint, { volume, disk, instance }: Mount): DataKey | undefined {
  if (volume !== undefined) return volumes.find(({ id }) => id === volume.id)?.id;
  const own = instance.nodeId === member ? hostPaths.find(({ source }) => source === sourceOf(disk)) : undefined;
  return own && copiedPaths({ hostPaths }).find((path) => isWithin(own.path, path));
}

/** Whether the mount reaches files that the checkpoint has. */
export const touches = (checkpoint: Checkpoint, mount: Mount): boolean =>
  coverOf(checkpoint, mount) !== undefined || (checkpoint.hostPaths ?? []).some(({ source }) => overlap(source, sourceOf(mount.disk)));

/** Without the data that its rollback keeps. */
export function restoredPart(checkpoint: Checkpoint): Checkpoint {
  const { keeps, volumes, hostPaths = [] } = checkpoint;
  if (keeps === undefined) return checkpoint;
  return {
    ...checkpoint,
    volumes: volumes.filter(({ id }) => !keeps.volumes.includes(id)),
    hostPaths: hostPaths.filter(({ source }) => !keeps.sources.includes(source)),
  };
}

export const copiedPaths = ({ hostPaths = [] }: Pick<Checkpoint, 'hostPaths'>): string[] => outermost(hostPaths.map(({ path }) => path));

/** @returns Each host path that the stack writes before or after an update, with the reason if it is left out. */
export function hostPathChoices(
  view: View,
  services: readonly InstanceRecord[],
  objects: readonly ApplyObject[],
): Map<string, string | undefined> {
  const present = writableMounts(view, services)
    .map(({ disk }) => disk)
    .filter(isHostDataDisk);
  const wanted = objects.filter(({ kind }) => kind === 'instance').flatMap(({ devices }) => writableHostDisks(devices));
  const sources = [...new Set([...present, ...wanted].map(sourceOf))];
  // The update that needs the option may be the one that adds it.
  const choicesOf = (source: string): string[] =>
    [wanted, present]
      .map((disks) => disks.flatMap((disk) => (sourceOf(disk) === source && disk['source.backup']) || []))
      .find((choices) => choices.length > 0) ?? [];
  const readOnlyExclusions = [...services.map(({ expandedDevices }) => expandedDevices), ...objects.map(({ devices }) => devices)]
    .flatMap((devices) => Object.values(devices))
    .filter((disk) => isHostDataDisk(disk) && isTrue(disk['readonly']) && isFalse(disk['source.backup']))
    .map(sourceOf);
  const obstacleTo = (source: string): string | undefined => {
    const excluded =
      sources.find((other) => isWithin(other, source) && choicesOf(other).some(isFalse)) ??
      readOnlyExclusions.find((other) => other !== source && isWithin(other, source));
    if (excluded !== undefined) return `${excluded === source ? 'it' : excluded} has source.backup=false`;
    const isIncluded = sources.some((other) => isWithin(source, other) && choicesOf(other).some(isTrue));
    return hostPathObstacle(view, services, source) ?? (isIncluded ? undefined : 'its disk lacks source.backup=true');
  };
  return new Map(sources.map((source) => [source, obstacleTo(source)]));
}

/** A rollback replaces files as root, also those that the guest may not write. No limit counts its copies. */
export function hostPathObstacle(view: View, services: readonly InstanceRecord[], source: string): string | undefined {
  const projects = services.map(({ project }) => getProject(view, project).config);
  if (services.some(({ project }) => !mayReachHost(view, project))) return 'the project is restricted';
  if (projects.some((config) => config['limits.disk'])) return 'the project has limits.disk';
  const writers = writersOf(source, hostMountsOn(view, memberOf(services)));
  const isShared = writers.some(({ instance }) => !services.some(({ id }) => id === instance.id));
  return isShared ? 'an instance outside the stack can write to it' : undefined;
}
