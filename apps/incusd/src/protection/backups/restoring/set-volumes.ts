/** Decides what a restore does with the volumes of an instance. It only reads the database. */
import { join } from 'node:path';
import { conflict, notFound } from '@incus/base/fault.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { BackupVolume, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { volumeNameOf, withVolume } from '@incus/api/devices/disk-source.js';
import { findSeries, listSeriesHolders } from '@incus/db/repositories/backups/backup-series.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { ownerOfDependent, withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { findStorageVolume, membersOfVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf } from '@incus/db/repositories/storage/volume-attachments.js';
import type { View } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { JOB_DEVICE } from '../core/set-members.js';
import { holdersOf } from '../core/series.js';
import { mountsPart, pathInPart } from '../core/host-data.js';

export interface SetTarget {
  readonly project: string;
  readonly name: string;
  readonly nodeId: number;
  /** For the volumes whose own pool is gone. */
  readonly pool: string;
  /** The options of devices that the client has given. */
  readonly devices: DevicesMap;
  /** `scratch`: all volumes are created, under names of their own. A number: the ID of the instance that is restored in place. */
  readonly mode: 'new' | 'scratch' | number;
  /** In place: the IDs of the services of its stack, whose volumes go back too. */
  readonly services?: readonly number[];
  /** It is a second instance of a service, and gets volumes of its own. */
  readonly isCopy?: boolean;
  /** The instance of the backup still exists, so the new one does not attach its volumes. */
  readonly hasOriginal?: boolean;
  /** For a service among others: where those before it have put the parts of the set, by their series. */
  readonly restored?: ReadonlyMap<string, Place> | undefined;
  /** The series of the host paths that go to the host. The others become volumes. */
  readonly onHost?: readonly string[];
}

export interface Place {
  readonly pool: string;
  readonly name: string;
}

export type VolumeStep = { readonly part: BackupVolume; readonly place: Place; readonly isDependent: boolean } & (
  | { readonly action: 'create' }
  | { readonly action: 'replace'; readonly volume: StorageVolumeRecord }
  /** The disk names the volume as it is. */
  | { readonly action: 'attach'; readonly warning: string }
);

/** @param backups All of the repository. @throws Fault `not-found` for a volume that neither the set nor the server has */
export function planVolumes(
  view: View,
  {
    backup,
    backups,
    described,
  }: { readonly backup: RepositoryBackup; readonly backups: readonly RepositoryBackup[]; readonly described: DescribedBackup },
  target: SetTarget,
): VolumeStep[] {
  const project = effectiveProject(view, target.project, 'storage.volumes');
  const holders = holdersOf(listSeriesHolders(view), backups);
  const find = (place: Place) => findStorageVolume(view, { ...place, project, type: 'custom', nodeId: target.nodeId });
  return partsOf(backup, described).flatMap((part, index): VolumeStep[] => {
    const { type = 'disk', ...options } = target.devices[part.device] ?? {};
    if (type !== 'disk' || (part.path && (typeof target.mode === 'number' || target.onHost?.includes(part.series)))) return [];
    const isOfRestoredJob = part.device.startsWith(JOB_DEVICE) && target.restored !== undefined && target.mode === 'new';
    if ((target.isCopy || target.restored || part.path) && !isMounted(part, described) && !isOfRestoredJob) return [];
    const place = target.restored?.get(part.series);
    if (place !== undefined) return [{ part, place, isDependent: false, action: 'attach', warning: '' }];
    const pool = options['pool'] ?? (findStoragePool(view, target.nodeId, part.pool) === undefined ? target.pool : part.pool);
    const wanted = { pool, name: options['source'] === undefined ? part.name : volumeNameOf(options) };
    const isNamed = options['source'] !== undefined || options['pool'] !== undefined;
    if (target.mode === 'scratch')
      return part.series === '' ? [] : [created(part, { pool, name: `${target.name}-${index}` }, part.dependent)];
    const holder = isNamed ? undefined : holders.get(part.series);
    const living = holder?.kind === 'volume' && find(holder)?.id === holder.id ? find(holder) : undefined;
    const isOwned = holder?.kind === 'volume' && hasOwner(view, project, holder);
    const facts = { view, part, find, wanted, isNamed, living, isOwned, target };
    if (target.mode !== 'new') return [inPlace(facts, target.mode)];
    // An external volume outlives the stack. Any other would not match the restored data.
    const isExternal = living !== undefined && living.config[APPLY_KEYS.set] === undefined;
    if (target.restored && part.series !== '' && !isExternal) {
      if (find(wanted) === undefined) return [created(part, wanted, part.dependent)];
      throw conflict(
        `Volume ${quote(wanted.name)} exists. Rename or delete it, or bring the stack up and restore it in place`,
        because('choice-required', '', { label: 'Restore in place', flag: '--in-place' }),
      );
    }
    const createdAt = described.config.dependents?.find((one) => one.pool.name === part.pool && one.volume.name === part.name)?.volume
      .createdAt;
    return [beside(facts, createdAt, (backup.left_out ?? []).includes(`${part.pool}/${part.name}`))];
  });
}

function hasOwner(view: View, project: string, { id, pool, name }: Place & { readonly id: number }): boolean {
  const key = { project, pool, name, type: 'custom' } as const;
  const volumes = membersOfVolume(view, key).map((nodeId) => findStorageVolume(view, { ...key, nodeId }));
  return volumes.some((volume) => volume?.id === id && ownerOfDependent(view, volume) !== undefined);
}

/** With the dependent volumes that are not in the set, as in every backup of release 0.2.0. Those have no series. */
function partsOf({ volumes = [] }: RepositoryBackup, { config }: DescribedBackup): BackupVolume[] {
  const absent = dependentDisks(config.container.devices).filter(([device]) => !volumes.some((part) => part.device === device));
  return [
    ...volumes,
    ...absent.map(([device, disk]) => ({
      device,
      pool: disk['pool'] ?? '',
      name: volumeNameOf(disk),
      series: '',
      dependent: true,
      backup: '',
    })),
  ];
}

interface Facts {
  readonly view: View;
  readonly part: BackupVolume;
  readonly target: SetTarget;
  readonly find: (place: Place) => StorageVolumeRecord | undefined;
  readonly wanted: Place;
  /** The client has chosen `wanted`. */
  readonly isNamed: boolean;
  /** The volume that the backup was made of, whatever its name is now. */
  readonly living: StorageVolumeRecord | undefined;
  /** That volume depends on an instance, on any member. A second one of its name would block a move of that instance. */
  readonly isOwned: boolean;
}

function created(part: BackupVolume, place: Place, isDependent: boolean): VolumeStep {
  if (part.backup !== '') return { part, place, isDependent, action: 'create' };
  const [kind, why] = [part.dependent ? 'dependent volume' : 'volume', part.series === '' ? '' : '. Its backup of this instant is gone'];
  throw notFound(
    `Restore ${kind} ${quote(part.name)} of disk ${quote(part.device)} first, as ${quote(place.name)} in pool ${quote(place.pool)}, or leave the disk out${why}`,
    because('choice-required', `devices.${part.device}.type`, {
      label: 'Leave the disk out',
      flag: shellCommand('--device', `${part.device},type=none`),
    }),
  );
}

const notRestored = ({ device }: BackupVolume, { name }: Place): string =>
  `Volume ${quote(name)} of disk ${quote(device)} is not restored, and keeps its present content`;

const spareOf = ({ wanted, target, part }: Facts): Place => ({ ...wanted, name: `${target.name}-${part.device}` });

/**
 * A volume that exists is never overwritten. While a different instance has a dependent one, or an unrelated volume has its name, the new
 * instance gets the volume `INSTANCE-DEVICE`. An unrelated volume never becomes dependent, so it is not deleted with the instance.
 * @param createdAt Of a dependent volume. A restored one keeps it.
 */
function beside(facts: Facts, createdAt: string | undefined, isLeftOut: boolean): VolumeStep {
  const { view, part, find, wanted, isNamed, living } = facts;
  const isRelated = (volume: StorageVolumeRecord): boolean =>
    volume.id === living?.id || Date.parse(createdAt ?? '') === Date.parse(volume.createdAt);
  const isUsable = (volume: StorageVolumeRecord): boolean =>
    ownerOfDependent(view, volume) === undefined && (isNamed || part.backup === '' || isRelated(volume));
  const first = living ?? find(wanted);
  const usual = first === undefined || isNamed ? wanted : isUsable(first) ? first : spareOf(facts);
  const isOfOriginal = facts.target.hasOriginal === true && first !== undefined && !part.dependent;
  const needsSpare = facts.target.isCopy === true || isOfOriginal || (facts.isOwned && first === undefined);
  const place = needsSpare && !isNamed && part.backup !== '' ? spareOf(facts) : usual;
  const volume = find(place);
  if (volume !== undefined && isUsable(volume)) {
    // As in a recovery, which restores the volumes first.
    const isFresh =
      findSeries(view, { kind: 'volume', id: volume.id })?.restoredFrom === part.backup &&
      (isRecovering(view) || attachmentsOf(view, volume).length === 0);
    const isCurrent = part.backup === '' ? part.series === '' : isFresh;
    return {
      part,
      place,
      isDependent: part.dependent && isRelated(volume),
      action: 'attach',
      warning: isCurrent ? '' : notRestored(part, place),
    };
  }
  if (part.backup === '' && (isLeftOut || !part.dependent)) return { part, place, isDependent: false, action: 'attach', warning: '' };
  return created(part, place, part.dependent);
}

/** A volume that instances outside its stack use is theirs too, and is left alone. */
function inPlace(facts: Facts, instanceId: number): VolumeStep {
  const { view, part, find, wanted, isNamed, living } = facts;
  const volume = living ?? (isNamed || part.series === '' ? find(wanted) : undefined);
  if (volume === undefined && part.series !== '') return created(part, find(wanted) === undefined ? wanted : spareOf(facts), false);
  const place = volume ?? wanted;
  const common = {
    part,
    place,
    isDependent: part.dependent && (part.series === '' || (living && ownerOfDependent(view, living))?.id === instanceId),
  };
  if (
    living === undefined ||
    attachmentsOf(view, living).some(({ instance }) => !(facts.target.services ?? [instanceId]).includes(instance.id))
  )
    return { ...common, action: 'attach', warning: notRestored(part, place) };
  if (part.backup === '') throw notFound(`The backup of volume ${quote(part.name)} at this instant is gone. Choose a different backup`);
  return living.contentType === 'iso' ? { ...common, action: 'attach', warning: '' } : { ...common, action: 'replace', volume: living };
}

const isMounted = (part: BackupVolume, { config }: DescribedBackup): boolean =>
  Object.values(config.container.expandedDevices).some((disk) => mountsPart(disk, part));

function asVolumeDisk(disk: ConfigMap, { part, place }: VolumeStep): ConfigMap {
  const { path = '', readonly } = disk;
  return { type: 'disk', path, pool: place.pool, source: join(place.name, pathInPart(disk, part)), ...(readonly ? { readonly } : {}) };
}

/** The description with each disk naming the volume that it gets. `dependents` has only those that are created with the instance. */
export function withVolumes(described: DescribedBackup, steps: readonly VolumeStep[]): DescribedBackup {
  const { container, dependents = [], references = [] } = described.config;
  const follow = (disk: ConfigMap): ConfigMap => {
    const step = steps.find(({ part }) => mountsPart(disk, part));
    if (step?.part.path) return asVolumeDisk(disk, step);
    return step === undefined ? disk : withVolume(step.isDependent ? disk : withoutDependentKey(disk), step.place);
  };
  const ofProfiles = Object.entries(container.expandedDevices).filter(([, disk]) =>
    steps.some(({ part }) => part.path && mountsPart(disk, part)),
  );
  const devices = Object.fromEntries([...ofProfiles, ...Object.entries(container.devices)].map(([name, device]) => [name, follow(device)]));
  const arriving = steps.filter(isArriving).map(({ part }) => `${part.pool}/${part.name}`);
  const placed = steps.flatMap(({ part, place }) => [part, place].map(({ pool, name }) => `${pool}/${name}`));
  return {
    ...described,
    config: {
      ...described.config,
      container: { ...container, devices },
      dependents: dependents.filter(({ pool, volume }) => arriving.includes(`${pool.name}/${volume.name}`)),
      references: references.filter(({ type, name }) => type !== 'volume' || !placed.includes(name)),
    },
  };
}

/** It is created in the transaction of the instance. */
export const isArriving = ({ action, isDependent }: VolumeStep): boolean => action === 'create' && isDependent;
