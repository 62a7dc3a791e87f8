import { type ReactNode, useState } from 'react';
import type { RepositoryBackup, RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { appendQuery, path, type Query } from '@incus/client/calls.js';
import { download } from '../../api/client.js';
import { useNavigate } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useMembers, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { entityOf } from '../../text/entities.js';
import { formatTime } from '../../text/format.js';
import { ConfirmDialog, FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { nameOf, repositoryUrl, subjectWord } from './backups.js';

interface BackupProps {
  readonly repository: string;
  readonly backup: RepositoryBackup;
}

export const shortId = ({ id }: RepositoryBackup): string => id.slice(0, 8);

const backupUrl = ({ repository, backup }: BackupProps, rest: string, query: Query): string =>
  repositoryUrl(repository, `${path`/backups/${backup.id}`}${rest}`, query);

const shown = (backup: RepositoryBackup): string => `${nameOf(backup)} from ${formatTime(backup.created_at)}`;

export function RestoreBackup(props: BackupProps): ReactNode {
  const { repository, backup } = props;
  const { project } = useSession();
  const navigate = useNavigate();
  const pools = (useApi<string[]>('/1.0/storage-pools').data ?? []).map((url) => entityOf(url).name);
  const online = useMembers().filter(({ status, roles }) => status === 'Online' && !roles.includes('witness'));
  const members = useMay()('server', 'can_edit') ? online.map(({ server_name }) => server_name) : [];
  const [name, setName] = useState(`${backup.name}-restored`);
  const [pool, setPool] = useState('');
  const [member, setMember] = useState(backup.location);
  const target = members.includes(member) ? member : members[0];
  const isVolume = backup.type === 'custom';
  const body: RepositoryBackupRestorePost = { name: name.trim(), pool };
  return (
    <FormDialog
      title={`Restore ${nameOf(backup)}`}
      submitLabel="Restore"
      command={incus(['backup', 'restore', repository], subjectWord(backup), body.name, [
        ...[flag('id', shortId(backup)), flag('storage', pool), flag('target', target), projectFlag(backup.project)],
        backup.project !== project && flag('target-project', project),
      ])}
      onSubmit={async (onProgress) => {
        await request('POST', backupUrl(props, '/restore', { project, target }), body, { onProgress });
        const volumePage = appendQuery(path`/storage/${pool || backup.pool}/volumes/${body.name}`, { target });
        navigate(isVolume ? volumePage : path`/instances/${body.name}`);
      }}
    >
      <p className="muted">
        Creates a new {isVolume ? 'volume' : 'stopped instance'} in the project {project} from the backup of {shown(backup)}. Nothing is
        replaced.
        {!isVolume && ' Restore its custom volumes first: they have backups of their own.'}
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

export function DownloadFile(props: BackupProps): ReactNode {
  const { repository, backup } = props;
  const { project } = useSession();
  const [file, setFile] = useState('');
  const base = file.split('/').findLast(Boolean) ?? backup.name;
  const fileName = (headers: Headers): string => (headers.get('x-incus-type') === 'directory' ? `${base}.tar` : base);
  return (
    <FormDialog
      title="Download a file"
      submitLabel="Download"
      command={incus(
        'backup',
        'file',
        'pull',
        repository,
        subjectWord(backup),
        file,
        '.',
        flag('id', shortId(backup)),
        projectFlag(backup.project),
      )}
      onSubmit={() => download(backupUrl(props, '/files', { project, path: file }), fileName)}
    >
      <p className="muted">From the backup of {shown(backup)}.</p>
      <TextField
        label="Path"
        placeholder="/etc/hosts"
        hint="A directory arrives as a tar archive."
        value={file}
        onChange={setFile}
        required
        autoFocus
      />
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
      loses={[`the backup of ${shown(backup)}`]}
      command={incus('backup', 'delete', repository, shortId(backup), projectFlag(project))}
      onSubmit={(onProgress) => request('DELETE', backupUrl(props, '', { project }), undefined, { onProgress })}
    >
      <p className="muted">The next prune frees its space.</p>
    </ConfirmDialog>
  );
}
