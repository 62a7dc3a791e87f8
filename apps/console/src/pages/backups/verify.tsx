import { type ReactNode, useState } from 'react';
import type { Operation } from '@incus/api/server/operation.js';
import type { BackupCheck, BackupRepositoryVerifyPost } from '@incus/api/storage/backup-repository.js';
import { client } from '../../api/client.js';
import { type Progress, progressOf } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { Dialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Checkbox, TextField } from '../../ui/fields.js';
import { Notice, Problem } from '../../ui/notice.js';
import { Table } from '../../ui/table.js';
import { Status } from '../../ui/values.js';
import { repositoryUrl } from './backups.js';

const KINDS: Readonly<Record<BackupCheck['kind'], string>> = {
  repository: 'All data',
  backup: 'Backup',
  source: 'Disk against its backup',
  restore: 'Trial restore',
};

const checksOf = ({ metadata }: Operation): readonly BackupCheck[] => (metadata?.['checks'] as BackupCheck[] | undefined) ?? [];

export function VerifyRepository({ name, repairs = false }: { readonly name: string; readonly repairs?: boolean }): ReactNode {
  const { project } = useSession();
  const [restore, setRestore] = useState(false);
  const [instance, setInstance] = useState('');
  const [repair, setRepair] = useState(repairs);
  const body: BackupRepositoryVerifyPost = { restore, repair, name: restore ? instance.trim() : '' };
  const verify = async (onProgress: Progress): Promise<void> => {
    const { envelope } = await client.call('POST', repositoryUrl(name, '/verify', { project }), { body });
    const started = envelope.metadata as Operation;
    try {
      const done = await client.wait(started, { onProgress: (state) => onProgress(progressOf(state)) });
      openDialog(<Checks name={name} checks={checksOf(done)} />);
    } catch (error) {
      // The wait for a failed operation answers with the error alone.
      const checks = await client.lookUp(started.id).then(checksOf, () => []);
      if (checks.length === 0) throw error;
      openDialog(<Checks name={name} checks={checks} error={error} />);
    }
  };
  return (
    <FormDialog
      title={`Verify ${name}`}
      submitLabel={repair ? 'Verify and repair' : 'Verify'}
      isDanger={repair}
      command={incus(
        'backup',
        'verify',
        name,
        body.name || undefined,
        restore && ['--restore', projectFlag(project)],
        repair && '--repair',
      )}
      onSubmit={verify}
    >
      <p className="muted">Reads all data in the repository, and compares disks with their backups. That can take hours.</p>
      <Checkbox
        label="Trial restore"
        hint={`Restores the latest backup of each instance of the project ${project} without network, starts it, and deletes it.`}
        value={restore}
        onChange={setRestore}
      />
      {restore && <TextField label="Only this instance" placeholder="All" value={instance} onChange={setInstance} />}
      <Checkbox
        label="Repair"
        hint="Drops damaged data, so that the next backups store it again. Backups that need it are lost."
        value={repair}
        onChange={setRepair}
      />
    </FormDialog>
  );
}

/** @param error Of the operation. It may have ended before all checks were made. */
function Checks({
  name,
  checks,
  error,
}: {
  readonly name: string;
  readonly checks: readonly BackupCheck[];
  readonly error?: unknown;
}): ReactNode {
  return (
    <Dialog title={`Verification of ${name}`} isWide>
      {error === undefined ? <Notice tone="good">{countOf(checks.length, 'check')} passed.</Notice> : <Problem error={error} />}
      <Table
        label="Checks"
        rows={checks.toSorted((a, b) => Number(b.error !== '') - Number(a.error !== ''))}
        rowKey={(_check, index) => String(index)}
        empty={null}
        columns={[
          {
            title: 'Check',
            cell: ({ kind, subject }) => (
              <>
                {KINDS[kind]}
                <div className="detail-line">{subject}</div>
              </>
            ),
          },
          {
            title: 'Result',
            cell: (check) => (
              <>
                <Status status={check.error === '' ? 'Passed' : 'Failed'} tone={check.error === '' ? 'good' : 'bad'} />
                <div className="detail-line">{check.error || check.note}</div>
              </>
            ),
          },
        ]}
      />
    </Dialog>
  );
}
