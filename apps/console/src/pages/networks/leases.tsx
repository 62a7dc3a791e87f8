import type { UseQueryResult } from '@tanstack/react-query';
import { Tag } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Network, NetworkLease } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { useNetworkTypes } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { sentenceOf } from '../../text/format.js';
import { Link } from '../../ui/link.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { None } from '../../ui/values.js';
import { ObjectList } from '../objects/object-list.js';
import { usersOf } from '../objects/users.js';
import { isRouted } from './network.js';

/** Those of the current project. DHCP sends no event, so this polls. */
export function useLeases(network: Network): UseQueryResult<NetworkLease[]> {
  const url = useProjectUrl()(path`/1.0/networks/${network.name}/leases`);
  return useApi(isRouted(useNetworkTypes()(network)) ? url : undefined, { everyMs: 10_000 });
}

export function Leases({ network }: { readonly network: Network }): ReactNode {
  const { project, server } = useSession();
  const instances = new Set(
    usersOf(network.used_by).flatMap((user) => (user.kind === 'instance' && user.project === project ? [user.name] : [])),
  );
  return (
    <Loaded query={useLeases(network)}>
      {(leases) => (
        <ObjectList
          label="Leases"
          rows={leases}
          rowKey={({ hostname, address }) => `${hostname} ${address}`}
          textOf={(lease) => Object.values(lease).join(' ')}
          empty={
            <Empty icon={Tag} title="No leases">
              The addresses that this network gives to the project's instances appear here.
            </Empty>
          }
          columns={[
            {
              title: 'Host name',
              sortBy: ({ hostname }) => hostname,
              cell: ({ hostname }) => (instances.has(hostname) ? <Link to={path`/instances/${hostname}`}>{hostname}</Link> : hostname),
            },
            { title: 'Address', sortBy: ({ address }) => address, cell: ({ address }) => <span className="subnet">{address}</span> },
            { title: 'MAC address', isMinor: true, cell: ({ hwaddr }) => hwaddr || <None /> },
            { title: 'Type', isMinor: true, sortBy: ({ type }) => type, cell: ({ type }) => sentenceOf(type) },
            server.environment.server_clustered && {
              title: 'Member',
              isMinor: true,
              sortBy: ({ location }) => location,
              cell: ({ location }) => location || <None />,
            },
          ]}
        />
      )}
    </Loaded>
  );
}
