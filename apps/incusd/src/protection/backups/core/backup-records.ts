/** Keeps the database true when backups are removed. */
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { listBackupJobs, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { deleteBackupRecords } from '@incus/db/repositories/backups/backup-records.repository.js';
import type { Store } from '@incus/db/store/store.js';

const ROWS_AT_ONCE = 50;

/** Call it before the backups are removed, so that neither a crash nor a verification finds a record without its backup. */
export async function dropRecords(store: Store, repositoryId: number, ids: readonly string[]): Promise<void> {
  for (let first = 0; first < ids.length; first += ROWS_AT_ONCE)
    await store.transaction(async (tx) => deleteBackupRecords(tx, repositoryId, ids.slice(first, first + ROWS_AT_ONCE)));
}

/** For the job whose last backup has this ID. @param previous The one before it that is left. */
export function stepJobBack(store: Store, repositoryId: number, id: string, previous: RepositoryBackup | undefined): Promise<void> {
  return store.transaction(async (tx) => {
    for (const job of listBackupJobs(tx))
      if (job.repositoryId === repositoryId && job.backup && id.startsWith(job.backup))
        updateBackupJob(tx, { ...job, backup: previous?.id ?? '', succeededAt: previous?.created_at ?? null });
  });
}
