import type { ReactNode } from 'react';
import { useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { ConfirmDialog } from '../../ui/dialog.js';
import { PlanDialog } from '../../ui/plan-dialog.js';
import { commandsFor, forEachInstance, namesOf } from './bulk.js';
import { deleteInstance, type InstanceHead, planOf, POWER, power, type PowerAction } from './power.js';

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
  const isForced = instances.some(({ status }) => status !== 'Stopped');
  return (
    <PlanDialog
      title={titleOf('Delete', instances, project)}
      submitLabel="Delete"
      isDanger
      typed={only?.name ?? 'delete'}
      plans={instances.map((instance) => planOf(instance, { action: 'delete', force: true }))}
      command={commandsFor(isForced ? ['delete', '--force'] : ['delete'], instances)}
      onSubmit={async (onProgress) => {
        await forEachInstance(instances, deleteInstance, onProgress);
        onDeleted?.();
      }}
    >
      {only === undefined && <p>Selected: {namesOf(instances, project)}</p>}
    </PlanDialog>
  );
}
