import { Pencil, Scissors, ShieldCheck, Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import type { BackupRepository } from '@incus/api/storage/backup-repository.js';
import { useNavigate } from '../../api/location.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import type { MenuEntry } from '../../ui/menu.js';
import { InUse } from '../objects/used-by.js';
import { repositoryUrl } from './backups.js';
import { EditRepository } from './repository-form.js';
import { VerifyRepository } from './verify.js';

/** For administrators. */
export const repositoryActions = (repository: BackupRepository): MenuEntry[] => [
  { label: 'Edit', icon: Pencil, onAction: () => openDialog(<EditRepository repository={repository} />) },
  { label: 'Verify', icon: ShieldCheck, onAction: () => openDialog(<VerifyRepository name={repository.name} />) },
  { label: 'Prune', icon: Scissors, onAction: () => openDialog(<Prune name={repository.name} />) },
  { label: 'Delete', icon: Trash2, isDanger: true, onAction: () => openDialog(<Delete repository={repository} />) },
];

function Prune({ name }: { readonly name: string }): ReactNode {
  return (
    <ConfirmDialog
      title={`Prune ${name}`}
      submitLabel="Prune"
      loses={['the backups that backups.keep and server.keep do not keep, in all projects']}
      command={incus('backup', 'prune', name)}
      onSubmit={(onProgress) => request('POST', repositoryUrl(name, '/prune'), undefined, { onProgress })}
    >
      <p className="muted">It also frees the space of deleted backups. New backups wait until it has ended.</p>
    </ConfirmDialog>
  );
}

function Delete({ repository: { name, url, used_by } }: { readonly repository: BackupRepository }): ReactNode {
  const navigate = useNavigate();
  if (used_by.length > 0)
    return (
      <InUse name={name} urls={used_by}>
        To delete the repository, first unset backups.repository of these, or of their profiles.
      </InUse>
    );
  return (
    <ConfirmDialog
      title={`Delete ${name}`}
      submitLabel="Delete"
      typed={name}
      loses={["the server's copy of its password and other secrets. Without a copy of your own, nobody can read its backups again"]}
      command={incus('backup', 'repository', 'delete', name)}
      onSubmit={async () => {
        await request('DELETE', repositoryUrl(name));
        navigate('/backups');
      }}
    >
      <p className="muted">The backups stay in {url}.</p>
    </ConfirmDialog>
  );
}
