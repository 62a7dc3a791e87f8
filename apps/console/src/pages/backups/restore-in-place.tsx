import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import type { RepositoryBackup, RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { formatTime } from '../../text/format.js';
import { ConfirmDialog } from '../../ui/dialog.js';
import { Notice, Problem } from '../../ui/notice.js';
import { startOperation } from '../objects/operation-task.js';
import { type BackupProps, backupUrl, shortId, subjectWord } from './backups.js';

const BODY: RepositoryBackupRestorePost = { name: '', pool: '', in_place: true };

/** Replaces the data of the instance or volume that the backup was made of. A running instance is stopped for that time. */
export function RestoreInPlace({ owner, ...props }: BackupProps & { readonly owner: NonNullable<RepositoryBackup['owner']> }): ReactNode {
  const [{ backup, repository }, { name, project }] = [props, owner];
  const isVolume = backup.type === 'custom';
  const instance = useApi<Instance>(isVolume ? undefined : appendQuery(path`/1.0/instances/${name}`, { project }));
  const runs = instance.data !== undefined && instance.data.status !== 'Stopped';
  const isDoomed = runs && instance.data?.ephemeral === true;
  const [url, title] = [backupUrl(props, '/restore', { project }), `Restore ${name} in place`];
  const link = isVolume ? undefined : appendQuery(path`/instances/${name}`, { project });
  const volumes = (backup.volumes ?? []).map((volume) => `${volume.pool}/${volume.name}`).join(', ');
  const restore = incus(
    ['backup', 'restore', repository],
    subjectWord({ ...backup, ...owner }),
    '--in-place',
    runs && '--restart',
    flag('id', shortId(backup)),
    projectFlag(project),
  );
  return (
    <ConfirmDialog
      title={title}
      submitLabel="Restore"
      typed={name}
      isIncomplete={(!isVolume && instance.data === undefined) || isDoomed}
      loses={[
        `all changes to the ${isVolume ? 'data' : 'files and the configuration'} of ${name} since ${formatTime(backup.created_at)}`,
        volumes !== '' && `the changes since then to ${volumes}, except volumes that other instances use too`,
      ]}
      command={restore}
      onSubmit={() => startOperation('POST', url, { ...BODY, restart: runs }, { title, link })}
    >
      <p className="muted">
        Its snapshots and its backup schedule stay. The pool needs space for a second copy until the restore ends.
        {isVolume && ' No running instance may use the volume.'}
      </p>
      <Problem error={instance.error} />
      {isDoomed && <Notice tone="warning">{name} is ephemeral, so a stop would delete it. Restore it under a new name.</Notice>}
      {runs && !isDoomed && <Notice tone="warning">{name} is shut down first, and started again afterwards.</Notice>}
    </ConfirmDialog>
  );
}
