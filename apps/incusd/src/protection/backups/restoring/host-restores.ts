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
import { runOk } from '@incus/drivers/host/programs/process.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { Undo } from '@incus/base/undo.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { Caller } from '../../../core/access/caller.js';
import { isAdministrator } from '../core/backup-rights.js';
import { JOB_DEVICE } from '../core/set-members.js';
import { mountsPart } from '../core/host-data.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { whyUnmounted } from '../../../instances/lifecycle/start/known-paths.js';
import { mayReachHost } from '../../../projects/stacks/host-mounts.js';
import { partOf, restoreContent, type RestoreWork } from './backup-reading.js';
import type { Place } from './set-volumes.js';

/** A forged backup could take over the host through a new file in these, so the user has to name them. */
const OF_THE_SYSTEM = /^\/((etc|usr|s?bin|lib\w*|boot|dev|proc|sys|run|var\/(spool|run))(\/|$)|$|(root|home\/[^/]+)\/\.)/;

const TREE_MS_MAX = 3600_000;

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

async function hasData(path: string): Promise<boolean> {
  const found = await ifPresent(stat(path));
  return found !== undefined && (!found.isDirectory() || (await readdir(path)).some((name) => name !== 'lost+found'));
}

/** @throws Fault `invalid` for a path that cannot be renamed */
export async function planSwap(given: string, { device, file }: BackupVolume): Promise<PathSwap> {
  const path = (await ifPresent(realpath(given))) ?? given;
  if ((await mountPointsBelow(path)).length > 0)
    throw invalid(
      `A file system is mounted at or below ${path}. Unmount it, or restore the disk to a different path`,
      because('choice-required', `devices.${device}.source`, {
        label: 'Choose a path',
        flag: shellCommand('--device', `${device},source=PATH`),
      }),
    );
  return { path, stage: join(dirname(path), `.incus-restore-${randomBytes(8).toString('hex')}`), isFile: file === true };
}

async function fill(directory: string, source: FoundBackup, work: RestoreWork): Promise<void> {
  await restoreContent(source, { directory }, work);
  await runOk(['sync', '--file-system', '--', directory], { signal: work.signal, timeoutMs: TREE_MS_MAX });
}

export async function fillStage({ stage }: PathSwap, source: FoundBackup, work: RestoreWork): Promise<void> {
  await mkdir(dirname(stage), { recursive: true, mode: 0o755 });
  await mkdir(join(stage, VOLUME_NAME), { recursive: true, mode: 0o700 });
  await fill(join(stage, VOLUME_NAME), source, work);
}

const contentOf = ({ stage, isFile }: PathSwap): string => join(stage, VOLUME_NAME, isFile ? SINGLE_FILE_NAME : '');

/** Safe to repeat. @param suffix Keeps the present content as `PATH.SUFFIX`. */
export async function finishSwap(swap: PathSwap, suffix: string | undefined): Promise<void> {
  const { path, stage } = swap;
  const content = contentOf(swap);
  if ((await ifPresent(lstat(content))) !== undefined) {
    await ifPresent(rename(path, suffix === undefined ? join(stage, 'replaced') : `${path}.${suffix}`));
    await rename(content, path);
    await syncPath(dirname(path));
  }
  await removeStage(swap);
}

/** `rm` follows no link that a guest has left in the tree. */
export async function removeTree(path: string): Promise<void> {
  await runOk(['rm', '-rf', '--one-file-system', '--', path], { timeoutMs: TREE_MS_MAX });
}

export const removeStage = ({ stage }: PathSwap): Promise<void> => removeTree(stage);

/** A host path that the restore of a stack has begun to write. It is stored in workflows. */
export interface CreatedPath {
  readonly path: string;
  readonly isFile: boolean;
  /** Undefined for a mount point, which is filled in place. */
  readonly stage?: string;
  /** Of the complete content in the stage. It tells that content from what a user has put at the path. */
  readonly identity?: string;
}

/** Called before each change of the host. A later call for a path replaces the earlier one. */
export type PathRecorder = (created: CreatedPath) => Promise<void>;

interface PathOwner {
  readonly found: FoundBackup;
  readonly described: DescribedBackup;
  /** See `InstanceOptions`. */
  readonly restored: Map<string, Place> | undefined;
  readonly recordPath: PathRecorder | undefined;
  /** A recovery would start the instance on the data that it finds, and the user has not asked for that. */
  readonly needsEmpty: boolean;
}

/** Writes those that are missing or empty. @throws Fault `conflict` if a stack would get data of a different time */
export async function createPaths(
  paths: readonly { readonly part: BackupVolume; readonly path: string }[],
  { found, described, restored, recordPath, needsEmpty }: PathOwner,
  work: RestoreWork,
): Promise<void> {
  for (const { part, path } of paths) {
    const disks = Object.values(described.config.container.expandedDevices).filter((disk) => mountsPart(disk, part));
    const isOfJob = part.device.startsWith(JOB_DEVICE);
    if (restored !== undefined && (restored.has(part.series) || (disks.length === 0 && !isOfJob))) continue;
    // Without a disk here, the path is that of a job or of a different service.
    const isWritten = disks.length === 0 || disks.some(({ readonly }) => !isTrue(readonly));
    const unmounted = await whyUnmounted(path);
    if (unmounted !== undefined) throw conflict(`Cannot restore ${path}: ${unmounted}`);
    if (!(await hasData(path))) {
      await createPath(path, part, partOf(found, part), work, recordPath);
      restored?.set(part.series, part);
    } else if (restored !== undefined && isWritten)
      throw conflict(
        `${path} has data. Move it away, or bring the stack up and restore it in place`,
        because('choice-required', '', { label: 'Restore in place', flag: '--in-place' }),
      );
    else if (needsEmpty && isWritten) throw conflict(`${path} has data. Move it away, or add --keep-paths if that is the data to run on`);
    else work.warn(`${path} is not restored, and keeps its present content`);
  }
}

async function identityOf(path: string): Promise<string> {
  const { ino, birthtimeNs } = await lstat(path, { bigint: true });
  return `${ino} ${birthtimeNs}`;
}

/** Safe to repeat. */
export async function removeCreated({ path, isFile, stage, identity }: CreatedPath): Promise<void> {
  if (stage === undefined) return empty(path, isFile);
  if (identity !== undefined && identity === (await ifPresent(identityOf(path)))) await empty(path, isFile);
  await removeStage({ path, isFile, stage });
}

async function empty(path: string, isFile: boolean): Promise<void> {
  const foreign = ['-path', `${path}/lost+found*`];
  await runOk(['find', '-H', path, '-xdev', '-mindepth', isFile ? '0' : '1', '-not', ...foreign, '-delete'], { timeoutMs: TREE_MS_MAX });
}

async function createPath(path: string, part: BackupVolume, source: FoundBackup, work: RestoreWork, record?: PathRecorder): Promise<void> {
  const real = (await ifPresent(realpath(path))) ?? path;
  // A data disk cannot be renamed.
  if (!part.file && (await mountPointsBelow(real)).includes(real))
    return Undo.run(async (undo) => {
      await record?.({ path, isFile: false });
      undo.add(`empty ${path}`, () => empty(path, false));
      return fill(real, source, work);
    });
  const swap = await planSwap(path, part);
  await record?.(swap);
  try {
    await fillStage(swap, source, work);
    await record?.({ ...swap, identity: await identityOf(contentOf(swap)) });
    if (await hasData(swap.path)) throw conflict(`${path} has got data during the restore`);
    await finishSwap(swap, undefined);
  } finally {
    await removeStage(swap);
  }
}
