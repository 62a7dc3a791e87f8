import { ArrowRightLeft, Pencil, Plus, Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import type { NetworkLease } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { None } from '../../ui/values.js';
import { ObjectList } from '../objects/object-list.js';
import { ForwardDialog, memberOfForward } from './forward-dialog.js';
import { useLeases } from './leases.js';
import { LISTEN_ADDRESS, useHolderColumn } from './listen-address.js';
import type { TypedNetwork } from './network.js';
import { targetName } from './target-picker.js';

/** Such as `TCP 80 → web (10.20.0.10) port 8080`. */
function routesOf({ ports, config }: NetworkForward, leases: readonly NetworkLease[] = []): string[] {
  const rest = config['target_address'];
  return [
    ...ports.map(
      (port) =>
        `${port.protocol.toUpperCase()} ${port.listen_port} → ${targetName(port.target_address, leases)}${port.target_port && ` port ${port.target_port}`}`,
    ),
    ...(rest ? [`${ports.length === 0 ? 'All traffic' : 'The rest'} → ${targetName(rest, leases)}`] : []),
  ];
}

export function Forwards({ network, type, canEdit }: TypedNetwork & { readonly canEdit: boolean }): ReactNode {
  const [leases, holder] = [useLeases(network).data, useHolderColumn(type)];
  const forwards = useApi<NetworkForward[]>(useProjectUrl()(path`/1.0/networks/${network.name}/forwards`, { recursion: 1 }));
  const create = canEdit && (
    <Button isSmall icon={Plus} onClick={() => openDialog(<ForwardDialog network={network} type={type} />)}>
      Create forward
    </Button>
  );
  const menu = (forward: NetworkForward): ReactNode => (
    <Menu
      label={`Actions for ${forward.listen_address}`}
      entries={[
        { label: 'Edit', icon: Pencil, onAction: () => openDialog(<ForwardDialog network={network} type={type} seen={forward} />) },
        {
          label: 'Delete',
          icon: Trash2,
          isDanger: true,
          onAction: () => openDialog(<DeleteForward network={network.name} forward={forward} />),
        },
      ]}
    />
  );
  return (
    <Loaded query={forwards}>
      {(rows) => (
        <ObjectList
          label="Forwards"
          actions={create}
          rows={rows}
          rowKey={({ location, listen_address }) => `${location} ${listen_address}`}
          textOf={(row) => [row.listen_address, row.description, row.location, ...routesOf(row, leases)].join(' ')}
          empty={
            <Empty icon={ArrowRightLeft} title="No forwards">
              A forward sends the traffic for an outside address, or for some of its ports, to instances.
            </Empty>
          }
          columns={[
            LISTEN_ADDRESS,
            {
              title: 'Traffic',
              cell: (row) =>
                routesOf(row, leases).length === 0 ? <None /> : routesOf(row, leases).map((route) => <div key={route}>{route}</div>),
            },
            rows.some(memberOfForward) && { title: 'Member', isMinor: true, sortBy: ({ location }) => location, cell: memberOfForward },
            holder,
            canEdit && { title: 'Actions', cell: menu },
          ]}
        />
      )}
    </Loaded>
  );
}

function DeleteForward({ network, forward }: { readonly network: string; readonly forward: NetworkForward }): ReactNode {
  const { project } = useSession();
  const [address, target] = [forward.listen_address, memberOfForward(forward)];
  const url = useProjectUrl()(path`/1.0/networks/${network}/forwards/${address}`, { target });
  return (
    <ConfirmDialog
      title={`Delete the forward ${address}`}
      submitLabel="Delete"
      loses={[`the address ${address}${target === undefined ? '' : ` on ${target}`}`, ...routesOf(forward)]}
      command={incus('network', 'forward', 'delete', network, address, flag('target', target), projectFlag(project))}
      onSubmit={() => request('DELETE', url)}
    />
  );
}
