import { existsSync, realpathSync, statfsSync, statSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { mountPointsBelow, readMounts, unmountFileSystem } from '@incus/drivers/host/disks/mount.js';
import { change, type Finding, obstacle } from '@incus/db/takeover/finding.js';
import { isWithin } from '@incus/base/paths.js';
import type { SourceServer } from '../host/source-server.js';

/** For our database and log, the journal, and the source's log after the way back. */
const FREE_MIB_MIN = 128;

/**
 * A rename cannot leave its mount, even for another mount of the same file system.
 * @returns The path of `dir` in the mount that has `sourceDir`; undefined: it has none there.
 */
export async function renameTarget(sourceDir: string, dir: string): Promise<string | undefined> {
  // Also differs between subvolumes of btrfs.
  if (statSync(sourceDir).dev !== statSync(dir).dev) return undefined;
  const mounts = await readMounts();
  const [from, to] = [sourceDir, dir].map((path) => mounts.findLast(({ mountPoint }) => isWithin(realpathSync(path), mountPoint)));
  if (from === undefined || to === undefined || from === to) return dir;
  const inFileSystem = join(to.root, relative(to.mountPoint, realpathSync(dir)));
  return isWithin(inFileSystem, from.root) ? join(from.mountPoint, relative(from.root, inFileSystem)) : undefined;
}

/** Unmounts what a daemon left in its state directory. The directory itself may be a mount of the operator, which stays. */
export async function unmountInside(dir: string): Promise<void> {
  const real = realpathSync(dir);
  for (const point of await mountPointsBelow(real)) if (point !== real) await unmountFileSystem(point);
}

export const mountInTheWay = (path: string): Finding =>
  obstacle(
    path,
    'is a mount point, which the takeover cannot move',
    'Move its data to the file system around it, or to a pool with a source of its own, and unmount it',
  );

/** Paths at or below which the daemons mount something at every start. */
const SERVER_MOUNTS = ['shmounts', 'devlxd', 'guestapi', 'machineapi', 'devices', 'run'];
/** Drivers whose volumes are mounts. Other drivers mount only the pool's root. */
const MOUNTED_VOLUMES: ReadonlySet<unknown> = new Set(['zfs', 'lvm', 'lvmcluster', 'ceph', 'cephfs']);

/** Mounts of the operator in a state directory: the takeover would unmount them, and nothing would mount them again. */
async function foreignMounts(dir: string, database: SourceDatabase | undefined): Promise<string[]> {
  const pools = database?.rows('storage_pools') ?? [];
  const isOfPool = (point: string): boolean =>
    pools.some(({ name, driver }) => {
      const root = join(dir, 'storage-pools', String(name));
      return point === root || (MOUNTED_VOLUMES.has(driver) && isWithin(point, root));
    });
  return (await mountPointsBelow(dir)).filter(
    (point) => point !== dir && !isOfPool(point) && !SERVER_MOUNTS.some((name) => isWithin(point, join(dir, name))),
  );
}

/** @param databases The source's database, and ours if this machine already has one. */
export async function fileSystemFindings(
  source: SourceServer,
  dir: string,
  databases: { readonly source: SourceDatabase; readonly own: SourceDatabase | undefined },
): Promise<Finding[]> {
  const [real, own] = [realpathSync(source.dir), realpathSync(dir)];
  const target = await renameTarget(real, dir);
  let mounted = await foreignMounts(real, databases.source);
  // Our state directory may be inside the source's.
  if (own !== real)
    mounted = [...mounted.filter((point) => !isWithin(point, normalize(target ?? own))), ...(await foreignMounts(own, databases.own))];
  const found = [...new Set(mounted)].map(mountInTheWay);
  if (target === undefined) {
    const beside = join(await highestFolder(real), 'incus');
    const advice = `Stop Incus, run "mkdir ${beside} && mount --bind ${beside} ${dir}", and add that mount to /etc/fstab`;
    found.push(obstacle(source.dir, `is on a different file system or mount than ${dir}`, advice));
  }
  const { bavail, bsize } = statfsSync(dir);
  const freeMib = Math.floor((bavail * bsize) / 1024 ** 2);
  if (freeMib < FREE_MIB_MIN) found.push(obstacle(dir, `has only ${freeMib} MiB free`, `Make room for ${FREE_MIB_MIN} MiB`));
  if (source.kind === 'lxd' && existsSync('/sys/module/shiftfs'))
    found.push(change('shiftfs', 'is replaced by idmapped mounts', 'They need Linux 5.12, for btrfs 5.15, and ZFS 2.2'));
  return found;
}

/** The highest parent directory that a rename can reach. */
async function highestFolder(folder: string): Promise<string> {
  const parent = dirname(folder);
  return parent !== folder && (await renameTarget(folder, parent)) === parent ? highestFolder(parent) : folder;
}
