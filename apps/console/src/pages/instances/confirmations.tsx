import type { ReactNode } from 'react';
import { useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { closeDialog } from '../../ui/dialog.js';
import { Link } from '../../ui/link.js';
import { PlanDialog } from '../../ui/plan-dialog.js';
import { commandsFor, forEachInstance, namesOf } from './bulk.js';
import { deleteInstance, type InstanceHead, instancePage, planOf, POWER, power, type PowerAction, powerPlanOf } from './power.js';

const titleOf = (verb: string, instances: readonly InstanceHead[], project: string): string =>
  `${verb} ${instances.length === 1 ? namesOf(instances, project) : countOf(instances.length, 'instance')}`;

/** Every stop deletes an ephemeral instance. */
const deletes = ({ body }: PowerAction, instances: readonly InstanceHead[]): boolean =>
  body.action === 'stop' && instances.some(({ ephemeral }) => ephemeral);

export const needsConfirmation = (action: PowerAction, instances: readonly InstanceHead[]): boolean =>
  instances.length > 1 || action.isConfirmed === true || deletes(action, instances);

export function ConfirmPower({
  action,
  instances,
}: {
  readonly action: PowerAction;
  readonly instances: readonly InstanceHead[];
}): ReactNode {
  const { project } = useSession();
  const [first] = instances;
  return (
    <PlanDialog
      title={titleOf(action.label, instances, project)}
      submitLabel={action.label}
      isDanger={action === POWER.kill || action === POWER.boot || deletes(action, instances)}
      plans={instances.map((instance) => powerPlanOf(instance, action))}
      command={commandsFor(action.words, instances)}
      onSubmit={(onProgress) => forEachInstance(instances, (instance) => power(instance, action), onProgress)}
    >
      {action === POWER.hibernate && first?.type === 'container' && <p className="muted">The next start resumes the container.</p>}
      {action === POWER.hibernate && first?.type === 'virtual-machine' && (
        <p className="muted">
          The next start resumes the VM. It must have been started with hibernation turned on, under{' '}
          <Link to={instancePage(first, 'devices')} onClick={closeDialog}>
            Hardware
          </Link>
          .
        </p>
      )}
    </PlanDialog>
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
