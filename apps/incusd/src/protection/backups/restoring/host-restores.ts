/** Brings the host paths of a set back. The content is written beside its path, and then renamed. */
import { dirname, join, resolve } from 'node:path';
import { randomBytes } from 'node:crypto';
import type { View } from '@incus/db/store/store.types.js';
import type { BackupVolume } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { lstat, mkdir, readdir, realpath, rename, stat, syncPath } from '@incus/drivers/host/lanes/files.js';
import { mountPointsBelow } from '@incus/drivers/host/disks/mount.js';
import { conflict, invalid } from '@incus/base/fault.js';
import { SINGLE_FILE_NAME, VOLUME_NAME } from '@incus/drivers/restic/volume-stage.js';
import { restoreVolume } from '@incus/drivers/restic/restore-volume.js';
import { runOk } from '@incus/drivers/host/programs/process.js';
import type { Caller } from '../../../core/access/caller.js';
import { isAdministrator } from '../core/backup-rights.js';
import { mayReachHost } from '../core/host-data.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import type { RestoreWork } from './backup-reading.js';

/** A forged backup could take over the host through a new file in these, so the user has to name them. */
const OF_THE_SYSTEM = /^\/((etc|usr|s?bin|lib\w*|boot|dev|proc|sys|run|var\/(spool|run))(\/|$)|$|(root|home\/[^/]+)\/\.)/;

/** It is stored in workflows. */
export interface PathSwap {
  readonly path: string;
  /** A private directory beside it, which gets the new content. */
  readonly stage: string;
  readonly isFile: boolean;
}

/** Where a host path of a set goes. Undefined: into a volume. @param options Those that the client has given for its disk. */
export function hostTargetOf(view: View, caller: Caller, { path }: BackupVolume, options: ConfigMap = {}): string | undefined {
  if (!path || options['pool'] || !isAdministrator(caller) || !mayReachHost(view, caller.project)) return undefined;
  if (options['source']?.startsWith('/')) return resolve(options['source']);
  return path === resolve(path) && !OF_THE_SYSTEM.test(path) ? path : undefined;
}

export async function hasData(path: string): Promise<boolean> {
  const found = await ifPresent(stat(path));
  return found !== undefined && (!found.isDirectory() || (await readdir(path)).length > 0);
}

/** @throws Fault `invalid` for a path that cannot be renamed */
export async function planSwap(given: string, { device, file }: BackupVolume): Promise<PathSwap> {
  const path = (await ifPresent(realpath(given))) ?? given;
  if ((await mountPointsBelow(path)).length > 0)
    throw invalid(`A file system is mounted at or below ${path}. Unmount it, or restore elsewhere with --device ${device},source=PATH`);
  return { path, stage: join(dirname(path), `.incus-restore-${randomBytes(8).toString('hex')}`), isFile: file === true };
}

export async function fillStage({ stage }: PathSwap, { restic, backup }: FoundBackup, work: RestoreWork): Promise<void> {
  const directory = join(stage, VOLUME_NAME);
  await mkdir(dirname(stage), { recursive: true, mode: 0o755 });
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const { progress, warn, signal } = work;
  await restoreVolume(restic, { snapshot: backup.id, directory, signal, onProgress: progress.step('Writing'), onOmission: warn });
  await runOk(['sync', '--file-system', '--', stage], { signal, timeoutMs: 3600_000 });
}

/** Safe to repeat. @param suffix Keeps the present content as `PATH.SUFFIX`. */
export async function finishSwap(swap: PathSwap, suffix: string | undefined): Promise<void> {
  const { path, stage, isFile } = swap;
  const content = join(stage, VOLUME_NAME, isFile ? SINGLE_FILE_NAME : '');
  if ((await ifPresent(lstat(content))) !== undefined) {
    await ifPresent(rename(path, suffix === undefined ? join(stage, 'replaced') : `${path}.${suffix}`));
    await rename(content, path);
    await syncPath(dirname(path));
  }
  await removeStage(swap);
}

/** `rm` follows no link that a guest has left in the tree. */
export async function removeStage({ stage }: PathSwap): Promise<void> {
  await runOk(['rm', '-rf', '--one-file-system', '--', stage], { timeoutMs: 3600_000 });
}

/** For a path that is missing or empty. */
export async function createPath(path: string, part: BackupVolume, source: FoundBackup, work: RestoreWork): Promise<void> {
  const swap = await planSwap(path, part);
  try {
    await fillStage(swap, source, work);
    if (await hasData(swap.path)) throw conflict(`${path} has got data during the restore`);
    await finishSwap(swap, undefined);
  } finally {
    await removeStage(swap);
  }
}
