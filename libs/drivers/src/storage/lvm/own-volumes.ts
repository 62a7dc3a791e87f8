import { join, relative } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { disksOf, FOLDERS, FORMER, STAGING, storedAt } from '../layout/volume-layout.js';
import { DISK, hasOtherOwner, HOLDS_FILES, isThin, type LogicalVolume, ownerOf, pathOfName, thinPoolOf } from './logical-volumes.js';

/** A logical volume that belongs to a pool. */
export interface OwnVolume extends LogicalVolume {
  /** In the pool's directory, also for a disk. */
  readonly path: string;
  /** Where its disk is linked. Undefined: it holds files. */
  readonly diskPlace: string | undefined;
}

/** Whether a volume group may hold volumes of the operator or of a different pool. */
export const isSharedGroup = (pool: PoolSpec, groupTags: readonly string[]): boolean =>
  isTrue(pool.config['lvm.vg.force_reuse']) || hasOtherOwner(pool, groupTags);

/**
 * The logical volumes of a group that belong to a pool. The pool never touches the others.
 *
 * 1. The name has exactly a form that the pool uses.
 * 2. The volume is in the pool's thin pool, or in none if the pool has none.
 * 3. It has the pool's tag, or no pool's: stock servers set none. In a shared group the database must know such a volume.
 */
export function ownVolumes(pool: PoolSpec, groupTags: readonly string[], volumes: readonly LogicalVolume[]): OwnVolume[] {
  const names = new Set(volumes.map(({ name }) => name));
  const isOwn = ({ path, tags }: OwnVolume): boolean => {
    if (tags.includes(ownerOf(pool))) return true;
    if (hasOtherOwner(pool, tags)) return false;
    // These have no rows, and no operator chooses their names.
    if ([STAGING, FOLDERS.image].includes(folderOf(pool, path))) return !hasOtherOwner(pool, groupTags);
    return !isSharedGroup(pool, groupTags) || rowOf(pool, path) !== undefined;
  };
  // LVM also reports the hidden pool of a cache there.
  const isInPlace = ({ thinPool }: LogicalVolume): boolean => (isThin(pool) ? thinPool === thinPoolOf(pool) : !names.has(thinPool));
  return volumes
    .filter(isInPlace)
    .flatMap((volume) => placed(pool, volume, names) ?? [])
    .filter(isOwn);
}

function placed(pool: PoolSpec, volume: LogicalVolume, names: ReadonlySet<string>): OwnVolume | undefined {
  const disks = disksOf(pool);
  const [path, diskPlace] = [pathOfName(pool, volume.name), pathOfName(disks, volume.name)];
  if (path !== undefined && (diskPlace === undefined || holdsFiles(pool, volume, path, names)))
    return { ...volume, path, diskPlace: undefined };
  return diskPlace === undefined ? undefined : { ...volume, path: join(pool.path, relative(disks.path, diskPlace)), diskPlace };
}

/** For a name that ends in `.block` or `.iso`. @param path As a tree of files. */
function holdsFiles(pool: PoolSpec, { name, tags }: LogicalVolume, path: string, names: ReadonlySet<string>): boolean {
  if (tags.includes(HOLDS_FILES)) return true;
  // The snapshot `s.block` of a VM has a disk `s.block.block`, and there is no snapshot `s`.
  if (folderOf(pool, path) === `${FOLDERS['virtual-machine']}-snapshots`)
    return names.has(`${name}${DISK}`) && !names.has(name.slice(0, -DISK.length));
  const row = rowOf(pool, path);
  return row?.type === 'custom' && (row.content ?? 'filesystem') === 'filesystem';
}

const folderOf = (pool: PoolSpec, path: string): string => relative(pool.path, path).split('/')[0] ?? '';

/** The stored volume of a path, which may be its snapshot or its former content. */
function rowOf(pool: PoolSpec, path: string): VolumeSpec | undefined {
  const [folder = '', name = ''] = relative(pool.path, path).split('/');
  return storedAt(pool, join(pool.path, folder === FORMER ? name.replace('.', '/') : join(folder.replace(/-snapshots$/, ''), name)));
}
