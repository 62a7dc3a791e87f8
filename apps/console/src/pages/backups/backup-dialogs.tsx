import { type ReactNode, useState } from 'react';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { request } from '../../api/requests.js';
import { useMay, useMembers, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { ConfirmDialog, FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { startOperation } from '../objects/operation-task.js';
import { type BackupProps, backupTitle, backupUrl, nameOf, shortId, subjectWord } from './backups.js';
import { usePoolNames } from '../../api/volumes.js';

export function RestoreBackup(props: BackupProps): ReactNode {
  const { repository, backup } = props;
  const { project } = useSession();
  const pools = usePoolNames() ?? [];
  const online = useMembers().filter(({ status, roles }) => status === 'Online' && !roles.includes('witness'));
  const members = useMay()('server', 'can_edit') ? online.map(({ server_name }) => server_name) : [];
  const [name, setName] = useState(`${backup.name}-restored`);
  const [pool, setPool] = useState('');
  const [member, setMember] = useState(backup.location);
  const target = members.includes(member) ? member : members[0];
  const isVolume = backup.type === 'custom';
  const body: RepositoryBackupRestorePost = { name: name.trim(), pool };
  const link = isVolume
    ? appendQuery(path`/storage/${pool || backup.pool}/volumes/${body.name}`, { target })
    : path`/instances/${body.name}`;
  return (
    <FormDialog
      title={`Restore ${nameOf(backup)}`}
      submitLabel="Restore"
      command={incus(['backup', 'restore', repository], subjectWord(backup), body.name, [
        ...[flag('id', shortId(backup)), flag('storage', pool), flag('target', target), projectFlag(backup.project)],
        backup.project !== project && flag('target-project', project),
      ])}
      onSubmit={() =>
        startOperation('POST', backupUrl(props, '/restore', { project, target }), body, { title: `Restore ${body.name}`, link })
      }
    >
      <p className="muted">
        Creates a new {isVolume ? 'volume' : 'stopped instance'} in the project {project} from the backup of {backupTitle(backup)}. Nothing
        is replaced.
        {backup.volumes?.length ? ` The backup also holds ${backup.volumes.map((one) => `${one.pool}/${one.name}`).join(', ')}.` : ''}
        {backup.left_out?.length ? ` The backup does not hold ${backup.left_out.join(', ')}.` : ''}
      </p>
      <TextField label="Name" value={name} onChange={setName} required autoFocus />
      <Select
        label="Storage pool"
        value={pool}
        onChange={setPool}
        options={[{ value: '', label: `As in the backup (${backup.pool})` }, ...pools]}
      />
      {target !== undefined && <Select label="Member" value={target} onChange={setMember} options={members} />}
    </FormDialog>
  );
}

export function DeleteBackup(props: BackupProps): ReactNode {
  const { repository, backup } = props;
  const { project } = useSession();
  return (
    <ConfirmDialog
      title={`Delete the backup ${shortId(backup)}`}
      submitLabel="Delete"
      loses={[`the backup of ${backupTitle(backup)}`]}
      command={incus('backup', 'delete', repository, shortId(backup), projectFlag(project))}
      onSubmit={(onProgress) => request('DELETE', backupUrl(props, '', { project }), undefined, { onProgress })}
    >
      <p className="muted">The next prune frees its space.</p>
    </ConfirmDialog>
  );
}
