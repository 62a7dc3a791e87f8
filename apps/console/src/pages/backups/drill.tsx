import type { ReactNode } from 'react';
import type { BackupDrillsPost } from '@incus/api/storage/backup-repository.js';
import { incus, projectFlag } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { startOperation } from '../objects/operation-task.js';
import { repositoryUrl } from './backups.js';

interface DrillProps {
  readonly repository: string;
  readonly project: string;
  /** Of an instance. */
  readonly name: string;
}

export function RunDrill({ repository, project, name }: DrillProps): ReactNode {
  const body: BackupDrillsPost = { name };
  return (
    <FormDialog
      title={`Recovery drill of ${name}`}
      submitLabel="Run drill"
      command={incus('backup', 'drill', repository, name, projectFlag(project))}
      onSubmit={() =>
        startOperation('POST', repositoryUrl(repository, '/drills', { project }), body, { title: `Recovery drill of ${name}` })
      }
    >
      <p>
        Restores the latest backup in {repository} as a copy without a network, starts it, and deletes it. {name} itself is not touched.
      </p>
      <p className="muted">The copy needs disk space and memory, and counts for the limits of the project.</p>
    </FormDialog>
  );
}
