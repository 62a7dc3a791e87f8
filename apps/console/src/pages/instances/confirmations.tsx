import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { useApi } from '../../api/queries.js';
import { useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { CodeBlock } from '../../ui/command.js';
import { ConfirmDialog, Dialog } from '../../ui/dialog.js';
import { commandsFor, forEachInstance, namesOf } from './bulk.js';
import { deleteInstance, type InstanceHead, instanceUrl, isProtected, POWER, PROTECTION, power, type PowerAction } from './power.js';

const titleOf = (verb: string, instances: readonly InstanceHead[], project: string): string =>
  `${verb} ${instances.length === 1 ? namesOf(instances, project) : countOf(instances.length, 'instance')}`;

/** A forced stop loses unsaved data, and every stop deletes an ephemeral instance. */
export const needsConfirmation = (action: PowerAction, instances: readonly InstanceHead[]): boolean =>
  action === POWER.kill || (action === POWER.stop && instances.some(({ ephemeral }) => ephemeral));

export function ConfirmStop({
  action,
  instances,
}: {
  readonly action: PowerAction;
  readonly instances: readonly InstanceHead[];
}): ReactNode {
  const { project } = useSession();
  const ephemeral = instances.filter((instance) => instance.ephemeral);
  return (
    <ConfirmDialog
      title={titleOf(action.label, instances, project)}
      submitLabel={action.label}
      loses={[
        action === POWER.kill && `data that ${namesOf(instances, project)} has not yet written to disk, as in a power cut`,
        ephemeral.length > 0 && `${namesOf(ephemeral, project)} with all files: an ephemeral instance is deleted when it stops`,
      ]}
      command={commandsFor(action.words, instances)}
      onSubmit={(onProgress) => forEachInstance(instances, (instance) => power(instance, action), onProgress)}
    />
  );
}

export function ConfirmDelete({
  instances,
  onDeleted,
}: {
  readonly instances: readonly InstanceHead[];
  readonly onDeleted?: () => void;
}): ReactNode {
  const { project } = useSession();
  const only = instances.length === 1 ? instances[0] : undefined;
  const snapshots = useApi<string[]>(only && instanceUrl(only, '/snapshots'), { refresh: 'actions' }).data;
  const backups = useApi<string[]>(only && instanceUrl(only, '/backups'), { refresh: 'actions' }).data;
  const instance = useApi<Instance>(only && instanceUrl(only)).data;
  if (instance !== undefined && isProtected(instance))
    return (
      <Dialog title={`${instance.name} is protected`}>
        <p>To delete it, first turn off {PROTECTION} in its configuration.</p>
        <CodeBlock
          text={incus('config', 'set', instance.name, `${PROTECTION}=false`, projectFlag(instance.project))}
          label="Copy the command"
        />
      </Dialog>
    );
  const running = instances.filter(({ status }) => status !== 'Stopped');
  const isCounted = snapshots !== undefined && backups !== undefined;
  return (
    <ConfirmDialog
      title={titleOf('Delete', instances, project)}
      submitLabel="Delete"
      typed={only?.name ?? 'delete'}
      loses={[
        only
          ? `${namesOf(instances, project)} with all files on its root disk`
          : `${namesOf(instances, project)}, with all files on their root disks`,
        !isCounted && `${only ? 'its' : 'their'} snapshots and the backups that are stored on the server`,
        isCounted && snapshots.length > 0 && `its ${countOf(snapshots.length, 'snapshot')}`,
        isCounted && backups.length > 0 && `its ${countOf(backups.length, 'backup')} on the server`,
      ]}
      command={commandsFor(running.length > 0 ? ['delete', '--force'] : ['delete'], instances)}
      onSubmit={async (onProgress) => {
        await forEachInstance(instances, deleteInstance, onProgress);
        onDeleted?.();
      }}
    >
      <p className="muted">
        {running.length > 0 && `${only ? 'It is' : `${countOf(running.length, 'instance is', 'instances are')}`} stopped by force first. `}
        Attached custom volumes stay.
      </p>
    </ConfirmDialog>
  );
}
