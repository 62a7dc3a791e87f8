import { dirname, isAbsolute, normalize } from 'node:path';
import { parseByteSize } from '@incus/api/values/units.js';
import { Fault, invalid } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { ifPresent } from '../../host/files/if-present.js';
import { mountPointsBelow, unmountBelow } from '../../host/disks/mount.js';
import { run, runOk } from '../programs/programs.js';
import type { PoolSpec } from '../contract/specs.js';
import { createLoopFile, daemonFolder, hasLoopFile, isOnLoopFile, loopFile, newLoopSize, sourceOf, wipeDisk } from '../block/loop-file.js';
import { createSubvolume, hasNested, isSubvolume, removeSubvolume } from './subvolumes.js';
import { argumentsOf } from '../block/file-systems.js';
import { isDaemonDirectory } from '../layout/pool-source.js';
import { isPresent, rm, rmdir, stat, statfs, truncate } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';

type Config = Readonly<Record<string, string>>;

/** Number of btrfs in `statfs`. */
const BTRFS_MAGIC = 0x9123683e;
const DEFAULT_MOUNT_OPTIONS = 'user_subvol_rm_allowed';

const source = sourceOf;
const mountOptions = (pool: PoolSpec): string => pool.config['btrfs.mount_options'] || DEFAULT_MOUNT_OPTIONS;

/** What a new pool gets when the user left it out, and what it was asked for. @throws Fault when there is no space */
export async function fillConfig(pool: PoolSpec): Promise<Config> {
  const initial = { 'volatile.initial_source': source(pool) };
  // Only files of our own making have a size that we can change.
  if (!isOnLoopFile(pool)) return { ...initial, size: '' };
  return { ...initial, source: loopFile(pool), size: await newLoopSize(pool) };
}

/**
 * Makes the file system or subvolume of a new pool.
 * @returns the configuration with the source as it is found again later.
 * @throws Fault, in stock Incus' words
 */
export async function createBacking(pool: PoolSpec, undo: Undo): Promise<Config> {
  if (isOnLoopFile(pool)) {
    await makeFileSystem(await createLoopFile(pool, undo), pool, 'Failed to format sparse file');
    return pool.config;
  }
  if (await isBlockDevice(source(pool))) return createOnDevice(pool);
  await createSubvolumeOf(pool, undo);
  return pool.config;
}

async function makeFileSystem(path: string, { name, config }: PoolSpec, failure: string): Promise<void> {
  const argv = ['mkfs.btrfs', '-L', name, ...argumentsOf(config['btrfs.create_options']), path] as const;
  const result = await run(argv);
  if (result.exitCode === 0) return;
  const said = result.stderr.trim().slice(-2000);
  throw new Fault('internal', `${failure}: Failed to run: ${argv.join(' ')}: exit status ${result.exitCode} (${said})`);
}

async function createOnDevice(pool: PoolSpec): Promise<Config> {
  const device = source(pool);
  if (isTrue(pool.config['source.wipe'])) await wipeDisk(device);
  await makeFileSystem(device, pool, 'Failed to format block device');
  // Device names change from one boot to the next.
  const uuid = (await runOk(['blkid', '--probe', '-s', 'UUID', '-o', 'value', device])).trim();
  return { ...pool.config, 'source.wipe': '', source: uuid };
}

/**
 * Where a pool's disk is by now. One that is remembered by the name of its device is known by its label: since it was made, the name may
 * have gone to another disk.
 */
async function sourcePath(pool: PoolSpec): Promise<string> {
  const from = source(pool);
  if (!isAbsolute(from)) {
    const device = await findDevice(`UUID=${from}`);
    if (device === undefined) throw new Fault('unavailable', `No disk of this host has the file system "${from}"`);
    return device;
  }
  if (!from.startsWith('/dev/')) return from;
  const { stdout: label } = await run(['blkid', '--probe', '-s', 'LABEL', '-o', 'value', from]);
  return label.trim() === pool.name ? from : ((await findDevice(`LABEL=${pool.name}`)) ?? from);
}

/** Looks at the disks themselves: links below `/dev/disk` appear only when udev is done, and what blkid remembers may be outdated. */
async function findDevice(tag: string): Promise<string | undefined> {
  const { stdout } = await run(['blkid', '-c', '/dev/null', '-t', tag]);
  const found = stdout.split('\n').find((line) => line.includes(' TYPE="btrfs"'));
  return found?.slice(0, found.indexOf(':'));
}

async function createSubvolumeOf(pool: PoolSpec, undo: Undo): Promise<void> {
  const path = source(pool);
  if (!isAbsolute(path)) throw invalid('Invalid "source" property');
  if (await isDaemonDirectory(pool, path)) throw invalid(`Only allowed source path under "${daemonFolder(pool)}" is "${pool.path}"`);
  if ((await isSubvolume(path)) && (await isBtrfs(path))) {
    if (await hasNested(path)) throw invalid('Requested btrfs subvolume exists but is not empty');
    return;
  }
  const clean = normalize(path).replace(/(.)\/+$/, '$1');
  if ((await isPresent(path)) && clean !== pool.path) await requireBtrfs(path);
  if (clean === pool.path) {
    await requireBtrfs(dirname(pool.path));
    // The pool's own empty directory gives way to a subvolume.
    await rmdir(clean);
  }
  await createSubvolume(clean);
  undo.add('remove the subvolume', () => removeSubvolume(clean, dirname(clean)));
}

export const isBtrfs = async (path: string): Promise<boolean> => (await statfs(path)).type === BTRFS_MAGIC;

/** Names of file systems by their number in `statfs`, as stock Incus reports them. */
const NAMES: Readonly<Record<number, string>> = {
  0x01021994: 'tmpfs',
  0xef53: 'ext4',
  0x58465342: 'xfs',
  0x6969: 'nfs',
  0x2fc12fc1: 'zfs',
};

async function fileSystemName(path: string): Promise<string> {
  const { type } = await statfs(path);
  return NAMES[type] ?? `0x${type.toString(16)}`;
}

async function requireBtrfs(path: string): Promise<void> {
  if (await isBtrfs(path)) return;
  throw invalid(`Provided path does not reside on a btrfs filesystem (detected ${await fileSystemName(path)})`);
}

async function isBlockDevice(path: string): Promise<boolean> {
  if (!isAbsolute(path)) return false;
  return (await ifPresent(stat(path)))?.isBlockDevice() ?? false;
}

export async function isMounted(pool: PoolSpec): Promise<boolean> {
  return (await mountPointsBelow(pool.path)).includes(pool.path);
}

/** Whether what the pool is on was ever formatted, whether or not it can be mounted. */
export async function holdsFileSystem(pool: PoolSpec): Promise<boolean> {
  if (isOnLoopFile(pool) && !(await hasLoopFile(pool))) return false;
  // blkid exits with a non-zero status when it finds nothing.
  const path = isOnLoopFile(pool) ? loopFile(pool) : await sourcePath(pool).catch(ifNoDisk);
  return path !== undefined && (await run(['blkid', '--probe', path])).exitCode === 0;
}

/** Safe to repeat. */
export async function mountBacking(pool: PoolSpec): Promise<void> {
  if (await isMounted(pool)) return;
  if (isOnLoopFile(pool)) return mountLoopFile(pool);
  const from = await sourcePath(pool);
  if ((await stat(from)).isBlockDevice()) return mountFileSystem(from, pool);
  if (!(await isBtrfs(from))) throw invalid(`Source path "${from}" isn't btrfs (detected ${await fileSystemName(from)})`);
  await runOk(['mount', '--bind', '--', from, pool.path]);
  await remount(pool);
}

/** Takes over new options of a mounted pool. */
export async function remount(pool: PoolSpec): Promise<void> {
  await runOk(['mount', '-o', `remount,${mountOptions(pool)}`, '--', pool.path]);
}

async function mountFileSystem(device: string, pool: PoolSpec): Promise<void> {
  const result = await run(['mount', '-t', 'btrfs', '-o', mountOptions(pool), '--', device, pool.path]);
  if (result.exitCode === 0) return;
  const [said = ''] = result.stderr.trim().split('\n');
  throw new Fault('internal', `Failed to mount "${device}" on "${pool.path}" using "btrfs": ${said}`);
}

async function mountLoopFile(pool: PoolSpec): Promise<void> {
  const device = await attach(loopFile(pool));
  try {
    await mountFileSystem(device, pool);
  } finally {
    // In use, a device is only marked: it goes with the mount, however that ends.
    await runOk(['losetup', '--detach', device]);
  }
}

/** @returns the loop device, the one that shows the file already if there is one. */
async function attach(file: string): Promise<string> {
  const argv = ['losetup', '--find', '--nooverlap', '--show'] as const;
  const direct = await run([...argv, '--direct-io=on', file]);
  // Not every file system can do without the page cache.
  return (direct.exitCode === 0 ? direct.stdout : await runOk([...argv, file])).trim();
}

export async function unmountBacking(pool: PoolSpec): Promise<void> {
  if (!(await isMounted(pool))) return;
  // Not lazily unless it is busy, so that the loop device is gone when this returns.
  if ((await run(['umount', '--', pool.path])).exitCode !== 0) await unmountBelow(pool.path);
}

/** What is left of an unmounted pool: its directory, and the file it was in. */
export async function removeBacking(pool: PoolSpec): Promise<void> {
  if ((await isSubvolume(pool.path)) && (await isBtrfs(pool.path))) await removeSubvolume(pool.path, dirname(pool.path));
  else await ifPresent(rmdir(pool.path));
  if (isOnLoopFile(pool)) await rm(loopFile(pool), { force: true });
}

function ifNoDisk(error: unknown): undefined {
  if (error instanceof Fault && error.kind === 'unavailable' && !isLaneFault(error)) return undefined;
  throw error;
}

/** Makes the file and the file system in it larger. @throws Fault `invalid` for a pool that is not in a file of ours */
export async function grow(pool: PoolSpec, size: string): Promise<void> {
  if (!isOnLoopFile(pool)) throw new Fault('internal', 'Cannot resize non-loopback pools');
  await truncate(loopFile(pool), parseByteSize(size));
  const device = await attach(loopFile(pool));
  try {
    await runOk(['losetup', '--set-capacity', device]);
  } finally {
    await runOk(['losetup', '--detach', device]);
  }
  await runOk(['btrfs', 'filesystem', 'resize', 'max', pool.path]);
}
