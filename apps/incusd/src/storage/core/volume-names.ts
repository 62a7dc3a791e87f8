import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import {
  findStorageVolume,
  isVolumeType,
  type StorageVolumeRecord,
  type VolumeContentType,
  type VolumeKey,
  type VolumeTypeName,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { type ExportPlace, customPlace } from './export-place.js';

/** A volume as a caller names it. */
export interface NamedVolume {
  readonly pool: string;
  readonly type: string;
  readonly name: string;
}

/** A volume whose place on disk is known. */
export type OwnVolume = VolumeKey & Pick<StorageVolumeRecord, 'contentType'>;

type Owned = Pick<VolumeKey, 'project' | 'type' | 'name'>;
type OnDisk = Owned & { readonly contentType?: VolumeContentType };

/** The suffix that distinguishes ISO volumes on disk. */
const ISO_SUFFIX = '.iso';

/** Name on disk of a custom volume: always with its project. */
export const customDiskName = (project: string, name: string): string => `${project}_${name}`;

/** What Incus calls a volume in events; on disk its content may add to that. */
export const diskName = (volume: Owned): string => {
  if (volume.type === 'custom') return customDiskName(volume.project, volume.name);
  if (volume.type === 'image' || volume.project === DEFAULT_PROJECT) return volume.name;
  return `${volume.project}_${volume.name}`;
};

/** Where the backups of a custom volume are. */
export const volumePlace = (volume: Owned & Pick<VolumeKey, 'pool'>): ExportPlace => customPlace(volume.pool, diskName(volume));

export const refOf = (volume: OnDisk): VolumeRef => {
  const { type, contentType = 'filesystem' } = volume;
  if (type !== 'custom' || contentType === 'filesystem') return { type, diskName: diskName(volume) };
  return { type, diskName: contentType === 'iso' ? `${diskName(volume)}${ISO_SUFFIX}` : diskName(volume), content: contentType };
};

/** For what makes volumes: the limit of a disk is its size, and no limit of the pool's. */
export const specOf = (volume: OnDisk & { readonly config: ConfigMap }): VolumeSpec => ({
  ...refOf(volume),
  config: (volume.contentType ?? 'filesystem') === 'filesystem' ? volume.config : { ...volume.config, size: '' },
});

/** The project and name that a name on disk stands for. Undefined if no volume can have it. */
export function ownerOf(ref: VolumeRef, isDisk: boolean): Required<Pick<OnDisk, 'project' | 'name' | 'contentType'>> | undefined {
  const underscore = ref.diskName.indexOf('_');
  if (ref.type !== 'custom' && ref.type !== 'bucket') {
    const [project, name] = underscore < 0 ? [DEFAULT_PROJECT, ref.diskName] : parts(ref.diskName, underscore);
    return { project, name, contentType: ref.type === 'container' ? 'filesystem' : 'block' };
  }
  if (underscore <= 0) return undefined;
  const [project, name] = parts(ref.diskName, underscore);
  if (!isDisk) return { project, name, contentType: 'filesystem' };
  return name.endsWith(ISO_SUFFIX)
    ? { project, name: name.slice(0, -ISO_SUFFIX.length), contentType: 'iso' }
    : { project, name, contentType: 'block' };
}

const parts = (text: string, at: number): [string, string] => [text.slice(0, at), text.slice(at + 1)];

/** @throws Fault `invalid` */
export function volumeType(text: string): VolumeTypeName {
  if (!isVolumeType(text)) throw invalid('Invalid storage volume type name');
  return text;
}

/** @throws Fault `invalid` for volumes of instances and images */
export function requireCustom({ type }: Pick<NamedVolume, 'type'>): void {
  if (volumeType(type) !== 'custom') throw invalid(`Invalid storage volume type ${quote(type)}`);
}

/** The volume's address below `/1.0`, segments unescaped. */
export const addressOf = ({ pool, type, name }: NamedVolume): readonly string[] => ['storage-pools', pool, 'volumes', type, name];

/** Images are shared by all projects and lie in the default one; custom volumes follow the project's feature. */
export function projectOfVolume(view: View, project: string, type: VolumeTypeName): string {
  if (type === 'image') return DEFAULT_PROJECT;
  return type === 'custom' ? effectiveProject(view, project, 'storage.volumes') : getProject(view, project).name;
}

/** The row of an instance's or a custom volume. @param nodeId Undefined: of any member. */
export function rowOf(view: View, pool: string, { type, diskName }: VolumeRef, nodeId?: number): StorageVolumeRecord | undefined {
  if (type === 'image' || type === 'bucket') return undefined;
  // On disk the name of an ISO volume has a suffix, with which the name of a different volume may end, too.
  for (const isDisk of [false, true]) {
    const owner = ownerOf({ type, diskName }, isDisk);
    if (owner === undefined) return undefined;
    const row = findStorageVolume(view, { ...owner, pool, type, nodeId });
    // The lookup finds a custom volume in a remote pool whichever member holds it.
    const isOfOther = nodeId !== undefined && (row?.nodeId ?? nodeId) !== nodeId;
    if (row !== undefined && !isOfOther && refOf(row).diskName === diskName) return row;
  }
  return undefined;
}
