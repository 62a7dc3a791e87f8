import { basename, join } from 'node:path';
import { type Fault, invalid } from '@incus/base/fault.js';
import type { CopySource, PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { MEMBERS, snapshotPath, sourcePath, volumePath } from '../layout/volume-layout.js';

/**
 * The paths in a pool. As in stock Incus a volume is `custom/VOLUME`, its snapshots are those of CephFS in `custom/VOLUME/.snap`, and
 * `custom-snapshots/VOLUME` has a link to each.
 */

export const DRIVER_NAME = 'cephfs';
export const CONTENT = ['custom', 'custom-snapshots'] as const;
/** Has a record for each volume whose name or content is being changed, and the lock file of each change of content. */
export const JOURNAL = '.changes';

/** The directory that only this member uses. */
export const ownRootOf = (pool: PoolSpec): string => join(pool.path, MEMBERS, pool.member ?? '0');

export const snapDirectory = (tree: string): string => join(tree, '.snap');

export const cephSnapshotPath = (pool: PoolSpec, snapshot: SnapshotRef): string =>
  join(snapDirectory(volumePath(pool, snapshot)), basename(snapshotPath(pool, snapshot)));

/** Of a volume or snapshot in a pool of any driver. The links are never followed: other servers wrote their own paths into them. */
export const contentPath = (source: CopySource): string =>
  source.pool.driver === DRIVER_NAME && 'snapshot' in source.from ? cephSnapshotPath(source.pool, source.from) : sourcePath(source);

/** In `.snap`, CephFS shows the snapshots of parent directories under such names. */
export const isInherited = (snapshot: string): boolean => snapshot.startsWith('_');

/** @throws Fault `invalid` */
export function requireSnapshotName(name: string): void {
  if (isInherited(name)) throw invalid(`Invalid snapshot name "${name}": on CephFS it cannot begin with "_"`);
}

const NOUNS = { container: 'containers', 'virtual-machine': 'VMs', image: 'images', bucket: 'buckets' } as const;

export const unsupported = (what: string): Fault =>
  invalid(`Storage driver "${DRIVER_NAME}" does not support ${what}: it holds only custom filesystem volumes. Use a different pool`);

/** @throws Fault `invalid` */
export function requireSupported({ type, content = 'filesystem' }: Pick<VolumeRef, 'type' | 'content'>): void {
  if (type !== 'custom') throw unsupported(NOUNS[type]);
  if (content !== 'filesystem') throw unsupported(`volumes of content type "${content}"`);
}
