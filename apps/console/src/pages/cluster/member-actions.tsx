import { DoorOpen, LogOut, Trash2, Undo2 } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { appendQuery } from '@incus/client/calls.js';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { useNavigate } from '../../api/location.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { isSilent } from '../../text/members.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Checkbox } from '../../ui/fields.js';
import type { MenuEntry } from '../../ui/menu.js';
import { Notice } from '../../ui/notice.js';
import { Evacuate } from './evacuate.js';
import { type Host, memberUrl } from './hosts.js';
import { Retire } from './retire.js';

/** Evacuate or restore, whichever the state of the member allows. */
export function maintenanceOf(host: Host): MenuEntry | undefined {
  const { server_name: name, status } = host;
  if (isSilent(host)) return undefined;
  if (status === 'Online') return { label: 'Evacuate', icon: LogOut, onAction: () => openDialog(<Evacuate name={name} />) };
  return status === 'Evacuated' ? restoreOf(name) : undefined;
}

export const restoreOf = (name: string): MenuEntry => ({
  label: 'Restore',
  icon: Undo2,
  onAction: () => openDialog(<Restore name={name} />),
});

export const retirementOf = (host: Host): MenuEntry | false =>
  !isSilent(host) && { label: 'Retire', icon: DoorOpen, isDanger: true, onAction: () => openDialog(<Retire name={host.server_name} />) };

export const removalOf = (host: Host): MenuEntry => ({
  label: 'Remove',
  icon: Trash2,
  isDanger: true,
  onAction: () => openDialog(<Remove host={host} />),
});

function showNotices(notices: ClusterNotices | null): void {
  if (notices?.x_notices?.length) notify(notices.x_notices.join('. '), 'warning');
}

function Restore({ name }: { readonly name: string }): ReactNode {
  return (
    <FormDialog
      title={`Restore ${name}`}
      submitLabel="Restore"
      command={incus('cluster', 'restore', name)}
      onSubmit={async (onProgress) => {
        const url = `${memberUrl(name)}/state`;
        showNotices((await request<{ metadata: ClusterNotices | null }>('POST', url, { action: 'restore' }, { onProgress })).metadata);
      }}
    >
      <p>
        {name} starts its networks and the instances that stayed, and takes back those that an evacuation moved away. They restart, unless
        they can migrate live or keep their memory.
      </p>
    </FormDialog>
  );
}

function Remove({ host }: { readonly host: Host }): ReactNode {
  const name = host.server_name;
  const navigate = useNavigate();
  const servesThisPage = useSession().server.environment.server_name === name;
  const [force, setForce] = useState(false);
  const count = useInstanceSummaries(undefined).data?.filter(({ location }) => location === name).length;
  const obstacle = isSilent(host) ? `${name} does not answer.` : count ? `${name} has ${countOf(count, 'instance')}.` : undefined;
  return (
    <ConfirmDialog
      title={`Remove ${name} from the cluster`}
      submitLabel="Remove"
      typed={name}
      loses={[
        force ? `the member ${name}, which does not work until it is reset` : `the member ${name}, which becomes an empty single server`,
        force && count !== 0 && `its ${count === undefined ? 'instances' : countOf(count, 'instance')}`,
        force && 'the volumes and images that only it holds',
        servesThisPage && 'this page, which it serves: log in at a different member afterwards',
      ]}
      command={incus('cluster', 'remove', name, force && '--force')}
      onSubmit={async () => {
        showNotices(await request<ClusterNotices | null>('DELETE', appendQuery(memberUrl(name), { force: force ? 1 : undefined })));
        navigate('/cluster');
      }}
    >
      {!force && obstacle && (
        <Notice tone="warning">
          {obstacle} {isSilent(host) ? 'Start it first.' : 'Choose Retire instead, which moves everything to other servers first.'}
        </Notice>
      )}
      <Checkbox label="Force" hint="Only for a server that is broken or will not return." value={force} onChange={setForce} />
    </ConfirmDialog>
  );
}
