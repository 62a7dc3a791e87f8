/** The description and the content of a backup. Nothing in a repository is trusted. */
import { Fault, faultFrom, invalid, notFound } from '@incus/base/fault.js';
import type { BackupStack, BackupVolume, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns } from '@incus/api/storage/backup-runs.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ReadIndex } from '@incus/drivers/documents/backup-index.js';
import { readDocument } from '@incus/drivers/documents/read-document.js';
import type { DescribedBackup, DescribedVolumeBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { probeDeepFiles, restoreDeepFiles } from '@incus/drivers/restic/deep-files.js';
import { readIndex, restoreVolume, type RestoreOrder } from '@incus/drivers/restic/restore-volume.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { deepArchives } from '../core/backup-labels.js';
import { type Progress, progressOf } from '../core/work-order.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Operation } from '../../../core/operations/operation.js';
import { warningsOf } from '../../../core/operations/operation-warnings.js';

export interface RestoreWork {
  readonly progress: Progress;
  readonly warn: (text: string) => void;
  /** Gets the warnings about missing files. Default: `warn`. */
  readonly onOmission?: (text: string) => void;
  readonly signal: AbortSignal;
}

/** The work of an operation that restores a backup. */
export const restoring =
  (caller: Caller, { backup }: FoundBackup, work: (warning: Caller, work: RestoreWork) => Promise<void>) =>
  (operation: Operation, signal: AbortSignal): Promise<void> => {
    const warn = warningsOf(operation);
    return work({ ...caller, warn }, { progress: progressOf(operation), warn, signal }).catch((error: unknown) => {
      throw faultFrom(`Failed to restore backup ${backup.id.slice(0, 8)}`, error);
    });
  };

type Source = Pick<FoundBackup, 'restic' | 'backup'>;

async function indexOf({ restic, backup }: Source, signal: AbortSignal): Promise<ReadIndex> {
  const index: ReadIndex = await readDocument('backupIndex', await readIndex(restic, backup.id, signal));
  // Rights were judged by the tags.
  if (index.type !== backup.type || index.optimized || index.snapshots.length > 0) throw invalid('The description does not fit the backup');
  return index;
}

export async function describedInstance(source: Source, signal: AbortSignal): Promise<DescribedBackup> {
  const index = await indexOf(source, signal);
  if (index.config === undefined) throw invalid('The backup has no description');
  return { ...index, config: index.config };
}

export async function describedVolume(source: Source, signal: AbortSignal): Promise<DescribedVolumeBackup> {
  const index = await indexOf(source, signal);
  if (index.volumeConfig === undefined) throw invalid('The backup has no description');
  return { ...index, config: index.volumeConfig };
}

/** Fills an empty directory with all files of a backup. */
export async function restoreContent(
  { restic, backup, contents }: FoundBackup,
  { directory, disk }: Pick<RestoreOrder, 'directory' | 'disk'>,
  { progress, warn, onOmission = warn, signal }: RestoreWork,
): Promise<void> {
  await restoreVolume(restic, { snapshot: backup.id, directory, disk, signal, onProgress: progress.step('Writing'), onOmission });
  if (disk !== undefined) return;
  const archive = deepArchives(contents.snapshots).get(backup.id);
  if (archive === undefined) {
    const doubt = await probeDeepFiles(restic, { directory, signal });
    if (doubt !== '') onOmission(`Files with long paths may be missing in ${quote(backup.name)}: ${doubt}`);
    return;
  }
  progress.say('Writing files with long paths');
  const problem = await restoreDeepFiles(restic, { snapshot: archive, directory, signal });
  if (problem !== '') onOmission(`Some files with long paths are not restored: ${problem}`);
}

export const fillFrom =
  (found: FoundBackup, hasDisk: boolean, work: RestoreWork): Fill =>
  (directory, target) =>
    restoreContent(found, { directory, disk: hasDisk ? { target, bytes: found.backup.size } : undefined }, work);

/** The backup of a volume of a set. @throws Fault `forbidden` */
export function partOf(found: FoundBackup, { backup: id, name, path }: BackupVolume): FoundBackup {
  if (id === '') throw notFound(`The backup of ${quote(path ?? name)} at this instant is gone. Choose a different backup`);
  const backup: RepositoryBackup | undefined = found.reachable.find((one) => one.id === id);
  if (backup === undefined) throw new Fault('forbidden', `You may not use the backups of volume ${quote(name)}, which this backup holds`);
  return { ...found, backup };
}

/** @throws Fault `invalid` */
export function stackOfBackup({ backup }: FoundBackup): BackupStack {
  if (backup.stack === undefined)
    throw invalid(`The backup holds no whole stack. Restore ${quote(backup.name)} by itself, and apply the file`);
  return backup.stack;
}

/** The data that neither the backup nor the sets of other members in its run hold. */
export const leftOutOfRun = ({ backup, reachable }: FoundBackup): string[] => new BackupRuns(reachable).whole(backup).left_out ?? [];

/** The backups of the services of a set, in the order in which they start. @throws Fault `invalid`, `forbidden` */
export const servicesOfBackup = (found: FoundBackup, warn: (text: string) => void): FoundBackup[] =>
  stackOfBackup(found).services.flatMap(({ name, backup: id }) => {
    const backup = found.reachable.find((one) => one.id === id);
    if (backup !== undefined) return [{ ...found, backup }];
    if (id !== '') throw new Fault('forbidden', `You may not use the backups of instance ${quote(name)}, which this backup holds`);
    warn(`The backup lacks the service ${name}`);
    return [];
  });
