import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { byteSizeError, parseByteSize } from '@incus/api/values/units.js';
import { appendQuery, path, type Query } from '@incus/client/calls.js';
import type { PlanRequest } from '../../api/plans.js';
import { flag, incus, projectFlag, type Word } from '../../text/commands.js';

/** Only callers who may see secrets get the configuration. */
export type Pool = Omit<StoragePool, 'config'> & { readonly config: ConfigMap | null };

export interface VolumeName {
  readonly project: string;
  readonly pool: string;
  readonly name: string;
  /** The member that has it. Undefined on a single server and in a shared pool. */
  readonly target: string | undefined;
}

export const memberOf = ({ location }: Pick<StorageVolume, 'location'>): string | undefined =>
  location === '' || location === 'none' ? undefined : location;

export const volumesUrl = ({ project, pool, target }: Omit<VolumeName, 'name'>, rest = '', query: Query = {}): string =>
  appendQuery(`${path`/1.0/storage-pools/${pool}/volumes/custom`}${rest}`, { ...query, project, target });

export const volumeUrl = (volume: VolumeName, rest = '', query: Query = {}): string =>
  volumesUrl(volume, `${path`/${volume.name}`}${rest}`, query);

export const volumePlan = (volume: VolumeName, body: PlanRequest['body']): PlanRequest => ({
  name: volume.name,
  url: volumeUrl(volume, '/x-plan'),
  body,
});

export const volumePage = ({ pool, name, target }: VolumeName): string => appendQuery(path`/storage/${pool}/volumes/${name}`, { target });

export const placeFlags = ({ project, target }: VolumeName): Word => [flag('target', target), projectFlag(project)];

/** `incus storage volume VERB POOL NAME …`, with its member and project. */
export const volumeCommand = (verb: Word, volume: VolumeName, ...rest: readonly Word[]): string =>
  incus('storage', 'volume', verb, volume.pool, volume.name, ...rest, placeFlags(volume));

export const contentName = (contentType: string): string =>
  ({ filesystem: 'File system', block: 'Disk', iso: 'ISO' })[contentType] ?? contentType;

/** 0 without a size. */
export const sizeBytes = ({ config: { size = '' } }: Pick<StorageVolume, 'config'>): number =>
  byteSizeError(size) === undefined ? parseByteSize(size) : 0;
