import { join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { readDocument } from '@incus/drivers/documents/read-document.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { DESCRIPTION_BYTES_MAX, type ReadConfig } from '@incus/drivers/documents/backup-index.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { constants, open, stat } from '@incus/drivers/host/lanes/files.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { clock } from '../../core/clock.js';
import type { UsablePool } from '../../storage/core/usable-pool.js';
import { DESCRIPTION_FILE } from '../exports/description-writer.js';
import type { UnlistedSnapshot } from './reconciled-description.js';

/**
 * Reads `backup.yaml` of a volume or snapshot. Does not follow symlinks out of it.
 * @returns Undefined for a file that is missing or empty, as after a crash or a power cut.
 * @throws Fault for any other file that cannot be used: the operator may be able to repair it
 */
export async function readDescription(directory: string): Promise<ReadConfig | undefined> {
  try {
    const file = await readBounded(join(directory, DESCRIPTION_FILE));
    if (file === undefined || file.every((byte) => byte === 0)) return undefined;
    const config = await readDocument('backupConfig', file);
    if (config === undefined) throw new Error('it has no instance information');
    return config;
  } catch (cause) {
    if (isLaneFault(cause)) throw cause;
    const advice = `Repair its ${DESCRIPTION_FILE}, or remove the file to recover the instance without its configuration`;
    throw new Fault('internal', `Failed parsing backup file: ${messageOf(cause)}. ${advice}`, {}, { cause });
  }
}

async function readBounded(path: string): Promise<Buffer | undefined> {
  const handle = await ifPresent(open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK));
  if (handle === undefined) return undefined;
  try {
    const found = await handle.stat();
    if (!found.isFile() || found.size > DESCRIPTION_BYTES_MAX) throw new Error('not a regular file, or too large');
    return await handle.readFile();
  } finally {
    await handle.close();
  }
}

/** Reads the description stored in a snapshot. Fails only on a silent pool: an unreadable snapshot is still recovered, and is reported. */
export async function inspectSnapshot({ driver, spec }: UsablePool, volume: VolumeRef, name: string): Promise<UnlistedSnapshot> {
  let createdAtMs = clock.nowMs();
  try {
    const directory = await driver.snapshots.activate(spec, { ...volume, snapshot: name });
    const [own, parent] = [await stat(directory), await stat(driver.volumes.path(spec, volume))];
    // Snapshots of ZFS, btrfs and LVM show the birth time of their volume.
    if (own.birthtimeMs > 0 && own.birthtimeMs !== parent.birthtimeMs) createdAtMs = own.birthtimeMs;
    return { name, createdAt: new Date(createdAtMs).toISOString(), description: await readDescription(directory) };
  } catch (error) {
    if (isLaneFault(error)) throw error;
    return { name, createdAt: new Date(createdAtMs).toISOString(), description: undefined, problem: messageOf(error) };
  }
}
