import { Power } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { useMembers, useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { isSilent } from '../../text/members.js';
import { FormDialog, openDialog, TypedDialog } from '../../ui/dialog.js';
import { Checkboxes } from '../../ui/fields.js';
import type { MenuEntry } from '../../ui/menu.js';
import { Notice } from '../../ui/notice.js';
import type { Host } from './hosts.js';
import { beginReboot } from './reboots.js';

const SERVER_REBOOT_URL = '/1.0/x-host/reboot';

const canReboot = (host: Host): boolean => host.status === 'Online' && !isSilent(host);

export const rebootOf = (host: Host): MenuEntry | false =>
  canReboot(host) && { label: 'Reboot', icon: Power, onAction: () => openDialog(<RebootMembers first={[host.server_name]} />) };

/** @param first The members that are ticked at first. Default: all that can reboot. */
export function RebootMembers({ first }: { readonly first?: readonly string[] }): ReactNode {
  const { server_name: own } = useSession().server.environment;
  const members = useMembers();
  const offered = members.filter(canReboot).map(({ server_name }) => server_name);
  const [ticked, setTicked] = useState(first);
  // The member that serves this page comes last, so that the page can show the others.
  const order = offered.filter((name) => ticked?.includes(name) ?? true).toSorted((a, b) => Number(a === own) - Number(b === own));
  const running = useInstanceSummaries(undefined).data?.filter(({ status }) => status === 'Running');
  return (
    <FormDialog
      title={order.length === 1 ? `Reboot ${order[0]}` : 'Reboot the members'}
      submitLabel="Reboot"
      isDanger
      isIncomplete={order.length === 0}
      command={incus('cluster', 'reboot', order)}
      onSubmit={() => beginReboot(order)}
    >
      <Checkboxes label="Members" options={offered} value={order} onChange={setTicked} />
      <div className="losses harmless" role="group" aria-label="Plan">
        <p>One after the other, each member evacuates itself, reboots, and takes its instances back:</p>
        <ul>
          {order.map((name) => (
            <li key={name}>
              <strong>{name}</strong>
              {running && `, with ${countOf(running.filter(({ location }) => location === name).length, 'running instance')}`}
              {name === own && '. It serves this page'}
            </li>
          ))}
        </ul>
      </div>
      <p className="muted">
        Instances that cannot migrate live or keep their memory are restarted or stopped. The first failure stops the rest. You can close
        this page.
      </p>
      {members.length < 3 && <Notice tone="warning">A cluster of one or two members has no quorum while its leader is away.</Notice>}
    </FormDialog>
  );
}

export function RebootServer({ name }: { readonly name: string }): ReactNode {
  const running = useInstanceSummaries(undefined).data?.filter(({ status }) => status === 'Running').length;
  return (
    <TypedDialog
      title={`Reboot ${name}`}
      submitLabel="Reboot"
      isDanger
      typed={name}
      command={incus('query', '--request=POST', SERVER_REBOOT_URL)}
      onSubmit={async () => {
        await request('POST', SERVER_REBOOT_URL);
        notify(`${name} is rebooting`, 'good');
      }}
    >
      <p>
        {running !== 0 &&
          `The host shuts down its ${running === undefined ? 'instances' : countOf(running, 'running instance')}. They start again after the boot, unless their autostart is off. `}
        This page reconnects when the server is back.
      </p>
    </TypedDialog>
  );
}
