import { Pencil, Plus, Split, Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import type { NetworkLoadBalancer, NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { sentenceOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { None, Status } from '../../ui/values.js';
import { ObjectList } from '../objects/object-list.js';
import { LISTEN_ADDRESS, useHolderColumn } from './listen-address.js';
import { LoadBalancerDialog } from './load-balancer-dialog.js';
import type { TypedNetwork } from './network.js';

interface BalancerProps {
  readonly network: string;
  readonly balancer: NetworkLoadBalancer;
}

/** Such as `TCP 80 → web1, web2`. */
const routesOf = ({ ports }: NetworkLoadBalancer): string[] =>
  ports.map((port) => `${port.protocol.toUpperCase()} ${port.listen_port} → ${port.target_backend.join(', ')}`);

const urlOf = ({ network, balancer }: BalancerProps): string => path`/1.0/networks/${network}/load-balancers/${balancer.listen_address}`;

export function LoadBalancers({ canEdit, ...typed }: TypedNetwork & { readonly canEdit: boolean }): ReactNode {
  const { name } = typed.network;
  const query = useApi<NetworkLoadBalancer[]>(useProjectUrl()(path`/1.0/networks/${name}/load-balancers`, { recursion: 1 }));
  const holder = useHolderColumn(typed.type);
  const create = canEdit && (
    <Button isSmall icon={Plus} onClick={() => openDialog(<LoadBalancerDialog {...typed} />)}>
      Create load balancer
    </Button>
  );
  const menu = (balancer: NetworkLoadBalancer): ReactNode => (
    <Menu
      label={`Actions for ${balancer.listen_address}`}
      entries={[
        { label: 'Edit', icon: Pencil, onAction: () => openDialog(<LoadBalancerDialog {...typed} seen={balancer} />) },
        { label: 'Delete', icon: Trash2, isDanger: true, onAction: () => openDialog(<Delete network={name} balancer={balancer} />) },
      ]}
    />
  );
  return (
    <Loaded query={query}>
      {(rows) => (
        <ObjectList
          label="Load balancers"
          actions={create}
          rows={rows}
          rowKey={({ listen_address }) => listen_address}
          textOf={(row) =>
            [row.listen_address, row.description, ...routesOf(row), ...row.backends.map((one) => one.target_address)].join(' ')
          }
          empty={
            <Empty icon={Split} title="No load balancers">
              A load balancer spreads the connections to an outside address over several instances.
            </Empty>
          }
          columns={[
            LISTEN_ADDRESS,
            {
              title: 'Traffic',
              isMinor: true,
              cell: (row) => (row.ports.length === 0 ? <None /> : routesOf(row).map((route) => <div key={route}>{route}</div>)),
            },
            { title: 'Backends', cell: (row) => <Backends network={name} balancer={row} /> },
            holder && { ...holder, isMinor: true },
            canEdit && { title: 'Actions', cell: menu },
          ]}
        />
      )}
    </Loaded>
  );
}

function Backends(props: BalancerProps): ReactNode {
  const { backends } = props.balancer;
  const { data: state, error } = useApi<NetworkLoadBalancerState>(useProjectUrl()(`${urlOf(props)}/state`), { everyMs: 5000 });
  if (backends.length === 0) return <None />;
  return (
    <>
      {backends.map(({ name, target_address: address }) => (
        <div key={name} className="row">
          {name} <span className="hint">{address}</span>
          {[...new Set(state?.backend_health?.[name]?.ports.map(({ status }) => status))].map((status) => (
            <Status key={status} status={sentenceOf(status)} />
          ))}
        </div>
      ))}
      {error && <div className="hint">{error.message}</div>}
    </>
  );
}

function Delete(props: BalancerProps): ReactNode {
  const { project } = useSession();
  const [address, url] = [props.balancer.listen_address, useProjectUrl()(urlOf(props))];
  return (
    <ConfirmDialog
      title={`Delete the load balancer ${address}`}
      submitLabel="Delete"
      loses={[`the address ${address}`, ...routesOf(props.balancer)]}
      command={incus('network', 'load-balancer', 'delete', props.network, address, projectFlag(project))}
      onSubmit={() => request('DELETE', url)}
    />
  );
}
