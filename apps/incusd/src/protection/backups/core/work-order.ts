import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Restic } from '@incus/drivers/restic/restic.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Operation } from '../../../core/operations/operation.js';
import { stepProgress } from '../../../core/operations/step-progress.js';

const PROGRESS_KEY = 'backup_progress';

/** Shows on an operation how far its work is. */
export interface Progress {
  step(name: string): (doneBytes: number, totalBytes: number) => void;
  say(text: string): void;
  readonly onLocked: () => void;
}

export function progressOf(operation: Pick<Operation, 'updateMetadata'>): Progress {
  const show = stepProgress(operation, PROGRESS_KEY);
  const say = (text: string): void => operation.updateMetadata({ [PROGRESS_KEY]: text });
  return {
    step: (name) => (done, total) => show(name, total === 0 ? 0 : done / total),
    say,
    onLocked: () => say('Waiting for the lock of the repository'),
  };
}

/** What all work on a repository is given. */
export interface WorkOrder {
  /** Undefined: a schedule. */
  readonly caller: Caller | undefined;
  readonly repository: BackupRepositoryRecord;
  readonly restic: Restic;
  readonly progress: Progress;
  readonly signal: AbortSignal;
}

export interface BackupOrder extends WorkOrder {
  /** Reads everything, not only what has changed. */
  readonly full: boolean;
  /** See `RepositoryBackupsPost.as_scheduled`. */
  readonly asScheduled?: boolean | undefined;
  /** Stores the images of a stack, also without `backups.images`. */
  readonly images?: boolean | undefined;
  readonly lockPatienceMs?: number;
}
