import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { BackupRuns } from '@incus/api/storage/backup-runs.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { stackOfBackup } from './backup-reading.js';

/** A member restores only its own set in place, which would leave the services of a stack at different dates. @throws Fault `invalid` */
export function requireWholeRun(
  services: readonly InstanceRecord[],
  subject: InstanceRecord,
  found: FoundBackup,
  post: RepositoryBackupRestorePost,
): void {
  const { backup, reachable, repository } = found;
  const runs = new BackupRuns(reachable);
  const stack = stackOfBackup({ ...found, backup: runs.whole(backup) });
  const restore = (...words: string[]): string =>
    shellCommand('incus', 'backup', 'restore', repository.name, ...words, '--in-place', '--restart');
  const id = ['--id', backup.id.slice(0, 8)];
  const lacking = services.find(
    ({ name, nodeId }) => nodeId !== subject.nodeId && stack.services.some((one) => one.name === name && one.backup === ''),
  );
  if (lacking !== undefined)
    throw invalid(
      `Member ${quote(lacking.location)} has no backup of ${quote(lacking.name)} from that time. Choose a different backup, or restore one service of each member`,
      because('choice-required', '', {
        label: 'Restore a service with the volumes of its member',
        command: restore(subject.name, ...(backup.owner ? id : [])),
      }),
    );
  if (!post.by_member && runs.others(backup).length > 0)
    throw invalid(
      'Several members have each stored a part of this backup. Restore it with the latest command line client',
      because('choice-required', '', {
        label: 'Restore all parts',
        command: restore('--stack', stack.name, ...id),
      }),
    );
}
