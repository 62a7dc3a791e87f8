import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isTrue } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { Fault } from '@incus/base/fault.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { ifPresent } from '../../host/files/if-present.js';
import { run } from '../../host/programs/process.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { settingOf } from '../config/volume-config.js';
import { isPresent, realpath } from '../../host/lanes/files.js';
import { matching } from '../trees/matching.js';
import { lines, property, zfs } from './datasets.js';
import { loadKey } from './encryption.js';

/** ZFS volumes and their devices. */

/** Keeps the host from scanning the disks of VMs for partitions. */
export const AS_DISK = ['-o', 'volmode=dev'];
/** The largest block that a disk can have. */
const MAX_BLOCK_BYTES = 128 * 1024;
/** The default of ZFS. */
const USUAL_BLOCK_BYTES = 16 * 1024;
const DEVICE_MS = 30_000;
const LOOK_MS = 10;

export const blockBytesOf = (pool: PoolSpec, volume: VolumeSpec | undefined): number =>
  Math.min(parseByteSize(settingOf(pool, volume, 'zfs.blocksize')), MAX_BLOCK_BYTES) || USUAL_BLOCK_BYTES;

/** Whether a clone of the ZFS volume has the block size that `volume` asks for. */
export const hasBlockSize = async (dataset: string, pool: PoolSpec, volume: VolumeSpec | undefined): Promise<boolean> =>
  settingOf(pool, volume, 'zfs.blocksize') === '' || Number(await property(dataset, 'volblocksize')) === blockBytesOf(pool, volume);

const wholeBlocks = (bytes: number, blockBytes: number): number => Math.ceil(bytes / blockBytes) * blockBytes;

export async function createZvol(dataset: string, bytes: number, blockBytes: number, options: readonly string[]): Promise<void> {
  await zfs('create', '-p', '-s', '-V', String(wholeBlocks(bytes, blockBytes)), '-b', String(blockBytes), ...options, dataset);
}

/**
 * Follows `zfs.reserve_space`. ZFS adjusts the reservation when the size changes; clones and new volumes have none.
 * @param before Undefined for a new volume.
 */
export async function reserveZvol(dataset: string, pool: PoolSpec, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
  const isWanted = (one: VolumeSpec): boolean => isTrue(settingOf(pool, one, 'zfs.reserve_space'));
  if (isWanted(volume) === (before !== undefined && isWanted(before))) return;
  await zfs('set', `refreservation=${isWanted(volume) ? 'auto' : 'none'}`, dataset);
}

/** The next size that the ZFS volume can have. */
export const roundedSize = async (dataset: string, bytes: number): Promise<number> =>
  wholeBlocks(bytes, Number(await property(dataset, 'volblocksize')));

export async function resizeZvol(dataset: string, device: string, bytes: number): Promise<void> {
  if ((await bytesOf(device)) === bytes) return;
  await zfs('set', `volsize=${bytes}`, dataset);
  await until('the new size of a disk', async () => (await bytesOf(device)) === bytes || undefined);
}

/** Makes the device of a ZFS volume or its snapshot appear. @returns the device node */
export async function showZvol(name: string): Promise<string> {
  const device = deviceOf(name);
  if (!(await isPresent(device))) {
    const [dataset = '', snapshot] = name.split('@');
    if (snapshot !== undefined) await zfs('set', 'snapdev=visible', dataset);
    const [mode, keyStatus] = lines(await property(dataset, 'volmode,keystatus'));
    if (keyStatus === 'unavailable') await loadKey(dataset);
    // Stock Incus hides the disks of stopped VMs.
    if (mode === 'none') await zfs('set', 'volmode=dev', dataset);
  }
  return until(`device "${device}"`, () => deviceNamed(name));
}

export const deviceOf = (name: string): string => join('/dev/zvol', name);

/** Where distributions have the program that udev asks for the name of a disk. */
const NAMERS = ['/usr/lib/udev/zvol_id', '/lib/udev/zvol_id'];

/**
 * udev makes the names of devices a moment later, and may make them twice. Until then a name may lead to another disk, which had it
 * before. @returns the device itself, which a disk keeps as long as it is visible; undefined: not yet
 */
async function deviceNamed(name: string): Promise<string | undefined> {
  const [program] = await matching(NAMERS, isPresent);
  if (program === undefined) throw new Fault('unavailable', 'The program zvol_id is missing, which belongs to the tools of ZFS');
  const device = await ifPresent(realpath(deviceOf(name)));
  if (device === undefined) return undefined;
  const { exitCode, stdout } = await run([program, device]);
  return exitCode === 0 && stdout.trim() === name.replaceAll(' ', '+') ? device : undefined;
}

async function until<T>(what: string, find: () => Promise<T | undefined>): Promise<T> {
  for (const end = performance.now() + DEVICE_MS; ;) {
    const found = await find();
    if (found !== undefined) return found;
    if (performance.now() > end) throw new Fault('internal', `Waited too long for ${what}`);
    await pause(LOOK_MS);
  }
}
