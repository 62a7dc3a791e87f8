import { relative } from 'node:path';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { FOLDERS, FORMER, inSnapshots, volumePath } from '../layout/volume-layout.js';
import { groupOf, listVolumesOf, type LogicalVolume } from '../lvm/logical-volumes.js';
import { type OwnVolume, ownVolumes } from '../lvm/own-volumes.js';

/** The logical volumes of one volume. A VM has two for its content, and two for each snapshot. */
export interface VolumeParts {
  readonly volume: VolumeRef;
  readonly all: readonly OwnVolume[];
  readonly current: readonly OwnVolume[];
  /** The content that a restore is replacing. */
  readonly former: readonly OwnVolume[];
  /** It has LVM's own snapshots, as stock Incus makes them. Two hosts that activate such a volume damage them. */
  readonly isOrigin: boolean;
}

export interface GroupContent {
  readonly volumes: readonly VolumeParts[];
  /** Staged trees and unpacked images of all members. */
  readonly temporary: readonly OwnVolume[];
}

const HOLDER = 'incus-ts-member:';
/** The tag of the member that created a logical volume or took it last. After a crash it finds those that have no row. */
export const holderTag = (pool: PoolSpec): string => `${HOLDER}${pool.member ?? ''}`;
export const holderTagsOf = (parts: readonly LogicalVolume[]): string[] => [
  ...new Set(parts.flatMap(({ tags }) => tags.filter((tag) => tag.startsWith(HOLDER)))),
];

/** The volume whose content, former content or snapshot is at a path. */
export function volumeAt(pool: PoolSpec, path: string): VolumeRef | undefined {
  const [first = '', second = ''] = relative(pool.path, path).split('/');
  const [folder, diskName = ''] = first === FORMER ? second.replace('.', '/').split('/') : [first.replace(/-snapshots$/, ''), second];
  const type = (['container', 'virtual-machine', 'custom'] as const).find((one) => FOLDERS[one] === folder);
  return type === undefined || diskName === '' ? undefined : { type, diskName };
}

export function contentOf(pool: PoolSpec, listed: readonly LogicalVolume[]): GroupContent {
  const origins = new Set(listed.map(({ origin }) => origin));
  const byPath = new Map<string, { readonly volume: VolumeRef; readonly all: OwnVolume[] }>();
  const temporary: OwnVolume[] = [];
  for (const part of ownVolumes(pool, [], listed)) {
    const volume = volumeAt(pool, part.path);
    if (volume !== undefined) {
      const entry = byPath.get(volumePath(pool, volume)) ?? { volume, all: [] };
      byPath.set(volumePath(pool, volume), entry);
      entry.all.push(part);
    } else if (holderTagsOf([part]).length > 0 && !origins.has(part.name)) temporary.push(part);
  }
  const volumes = [...byPath].map(([path, { volume, all }]) => {
    const current = all.filter((part) => part.path === path);
    const former = all.filter((part) => part.path !== path && !inSnapshots(pool, part.path));
    return { volume, all, current, former, isOrigin: [...current, ...former].some(({ name }) => origins.has(name)) };
  });
  return { volumes, temporary };
}

export const readGroup = async (pool: PoolSpec): Promise<GroupContent> => contentOf(pool, await listVolumesOf(groupOf(pool)));

export const readVolume = async (pool: PoolSpec, { type, diskName }: VolumeRef): Promise<VolumeParts | undefined> =>
  (await readGroup(pool)).volumes.find(({ volume }) => volume.type === type && volume.diskName === diskName);
