import { basename, dirname, join } from 'node:path';
import type { KeyTexts } from '@incus/api/values/key-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { oneOf, optional } from '@incus/api/values/value-checks.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { STAGING } from '../layout/volume-layout.js';
import { run, runOk } from '../programs/programs.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { unmountPlace } from './mounted-places.js';
import type { Copier } from '../trees/tree-copy.js';
import { type Rules, settingOf, tooSmall } from '../config/volume-config.js';
import { safe } from '@incus/api/values/key-rules.js';
import { GUARDED_VOLUME_RULES } from '@incus/api/values/volume-guards.js';
import { statfs } from '../../host/lanes/files.js';
import { change, runStep, tolerating } from '../../host/lanes/steps.js';

/** File systems on block devices: logical volumes, ZFS volumes and RBD images. */

const FILE_SYSTEMS = ['ext4', 'xfs', 'btrfs'] as const;
export type FileSystem = (typeof FILE_SYSTEMS)[number];

export const FILE_SYSTEM_RULES: Rules = {
  'block.create_options': GUARDED_VOLUME_RULES['block.create_options'],
  'block.filesystem': safe(optional(oneOf(...FILE_SYSTEMS))),
  'block.mount_options': GUARDED_VOLUME_RULES['block.mount_options'],
};

export const FILE_SYSTEM_TEXTS: KeyTexts = {
  'block.create_options': ['Arguments for `mkfs` when the file system is created, separated by spaces.'],
  'block.filesystem': ['File system of the volume: `ext4`, `xfs` or `btrfs`.', '`ext4`'],
  'block.mount_options': ['Options with which the file system is mounted.', '`discard`'],
};

const DEFAULT_BYTES = 10 * 1024 ** 3;
/** `mkfs.xfs` refuses less. */
export const XFS_BYTES_MIN = 300 * 1024 ** 2;

export const fileSystemOf = (pool: PoolSpec, volume: VolumeSpec | undefined): FileSystem =>
  FILE_SYSTEMS.find((name) => name === settingOf(pool, volume, 'block.filesystem')) ?? 'ext4';

export const mountOptionsOf = (pool: PoolSpec, volume: VolumeSpec | undefined): string =>
  settingOf(pool, volume, 'block.mount_options') || 'discard';

/** The arguments in `block.create_options` or `btrfs.create_options`. */
export const argumentsOf = (options = ''): string[] => options.split(/\s+/).filter((word) => word !== '');

export const createOptionsOf = (pool: PoolSpec, volume: VolumeSpec | undefined): string[] =>
  argumentsOf(settingOf(pool, volume, 'block.create_options'));

/** Size of the device of a new volume. */
export const deviceBytesOf = (pool: PoolSpec, volume?: VolumeSpec): number =>
  parseByteSize(settingOf(pool, volume, 'size')) || DEFAULT_BYTES;

/** See `Trees.formatOf`. */
export const formatOfDevice = async (pool: PoolSpec, device: string): Promise<VolumeSpec['config']> => ({
  'block.filesystem': await typeOf(device),
  // A snapshot may hold more than its volume does now.
  size: String(Math.max(await bytesOf(device), deviceBytesOf(pool))),
});

/** @param isEmpty The device reads as zeros. @param options Come last, so that they override ours. */
export async function format(device: string, type: FileSystem, isEmpty: boolean, options: readonly string[]): Promise<void> {
  if (type !== 'ext4') return void (await runOk([`mkfs.${type}`, '-q', '-f', ...options, device]));
  const plain = ['mkfs.ext4', '-q', '-m', '0', '-E'] as const;
  // Zeros need not be written again. Older tools do not know that.
  const isDone = isEmpty && (await run([...plain, 'nodiscard,assume_storage_prezeroed=1', ...options, device])).exitCode === 0;
  if (!isDone) await runOk([...plain, 'nodiscard', ...options, device]);
}

/** Makes the root of a new file system an empty directory of mode 0700. */
export async function clearRoot(path: string): Promise<void> {
  await runStep(tolerating('ENOENT', change.rmdir(join(path, 'lost+found'))), change.chmod(path, 0o700));
}

/** Fills a new file system of `bytes`. @throws Fault `invalid` when the image does not fit */
export const copyImage = (copier: Copier, image: string, path: string, bytes: number, signal: AbortSignal): Promise<void> =>
  fitting(bytes, copier.copy(image, path, { signal }));

export const isOutOfSpace = (error: unknown): boolean => /no space|disk space/i.test(messageOf(error));

/** @param filling Writes an image into a new file system of `bytes`. @throws Fault `invalid` when it does not fit */
export async function fitting(bytes: number, filling: Promise<void>): Promise<void> {
  try {
    await filling;
  } catch (error) {
    throw isOutOfSpace(error) ? tooSmall(bytes) : error;
  }
}

export async function usedBytesAt(path: string): Promise<number> {
  const { blocks, bfree, bsize } = await statfs(path);
  return (blocks - bfree) * bsize;
}

export async function typeOf(device: string): Promise<FileSystem> {
  const { stdout, stderr } = await run(['blkid', '--probe', '-s', 'TYPE', '-o', 'value', device]);
  const found = stdout.trim();
  const type = FILE_SYSTEMS.find((name) => name === found);
  if (type === undefined)
    throw new Fault('internal', `Device "${device}" holds no known file system: ${found || stderr.trim() || 'no signature'}`);
  return type;
}

/** @param options As for `mount -o`. */
export async function mountDevice(device: string, path: string, options: string): Promise<void> {
  const mount = (more: string): Promise<{ exitCode: number; stderr: string }> =>
    run(['mount', '-o', [options, more].filter((part) => part !== '').join(','), '--', device, path]);
  const first = await mount('');
  if (first.exitCode === 0) return;
  // A clone has the UUID of its source, and XFS refuses duplicate UUIDs.
  const second = (await typeOf(device)) === 'xfs' ? await mount('nouuid') : first;
  if (second.exitCode !== 0) throw new Fault('internal', `Failed to mount "${device}" on "${path}": ${second.stderr.trim()}`);
}

/** Mounts with other options. If the file system refuses them, it is mounted as before. */
export async function remountDevice(device: string, path: string, before: string, options: string): Promise<void> {
  if (options === before) return;
  await unmountPlace(path);
  try {
    await mountDevice(device, path, options);
  } catch (cause) {
    await mountDevice(device, path, before);
    throw new Fault('invalid', `The volume cannot be mounted with block.mount_options "${options}"`, {}, { cause });
  }
}

/** Gives an unmounted clone a new UUID, if the kernel would confuse it with its source. */
export async function renumber(device: string): Promise<void> {
  if ((await typeOf(device)) === 'btrfs') await runOk(['btrfstune', '-m', device]);
}

/** Resizes a device and its file system, which may be unmounted afterwards. @throws Fault `invalid` when it cannot shrink that far */
export async function resizeFileSystem(device: string, path: string, bytes: number, resizeDevice: () => Promise<unknown>): Promise<void> {
  const before = await bytesOf(device);
  if (bytes < before) await shrinkFileSystem(device, path, bytes);
  if (bytes !== before) await resizeDevice();
  // An earlier attempt may have ended between the device and the file system. A staged tree has had none.
  if (bytes > before || (bytes === before && basename(dirname(path)) !== STAGING)) await growFileSystem(device, path);
}

/** Fills the device, which has grown. */
async function growFileSystem(device: string, path: string): Promise<void> {
  const type = await typeOf(device);
  if (type === 'ext4') await runOk(['resize2fs', device]);
  else await runOk(type === 'xfs' ? ['xfs_growfs', path] : ['btrfs', 'filesystem', 'resize', 'max', path]);
}

/** Frees the end of the device, which is mounted again by the caller. @throws Fault where that cannot be done */
async function shrinkFileSystem(device: string, path: string, bytes: number): Promise<void> {
  const type = await typeOf(device);
  if (type === 'xfs') throw new Fault('invalid', 'Volumes with the file system xfs cannot be made smaller');
  if (type === 'btrfs') return resize(['btrfs', 'filesystem', 'resize', String(bytes), path], bytes);
  await unmountPlace(path);
  // 1 says that errors were corrected.
  const checked = await run(['e2fsck', '-f', '-y', device]);
  if (/is in use|is mounted/.test(checked.stdout + checked.stderr))
    throw new Fault('invalid', 'The volume cannot be made smaller while it is in use. Stop the instances that use it');
  if (checked.exitCode > 1)
    throw new Fault('internal', `Failed to check the file system on "${device}": ${checked.stdout.trim().slice(-500)}`);
  await resize(['resize2fs', device, `${Math.floor(bytes / 1024)}K`], bytes);
}

/** @throws Fault `invalid` when the files need more */
async function resize(argv: readonly [string, ...string[]], bytes: number): Promise<void> {
  const { exitCode, stderr } = await run(argv);
  if (exitCode === 0) return;
  if (/smaller than minimum|not enough space|no space left|invalid argument/i.test(stderr)) throw tooSmall(bytes);
  throw new Fault('internal', `Failed to make the file system smaller: ${stderr.trim()}`);
}
