import { Network as NetworkIcon, Plus } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Network } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { useNetworkTypes } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { type Column, Table } from '../../ui/table.js';
import { Badge, None, Status } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { USED_BY_COLUMN } from '../objects/used-by.js';
import { CreateNetwork } from './create-network.js';
import { networkTypeName, subnetsOf } from './network.js';

const NAME: Column<Network> = {
  title: 'Name',
  width: '28%',
  sortBy: ({ name }) => name,
  cell: ({ name, description }) => <Named to={path`/networks/${name}`} name={name} description={description} />,
};
const TYPE: Column<Network> = { title: 'Type', sortBy: ({ type }) => type, cell: (network) => <TypeName network={network} /> };

const TypeName = ({ network }: { readonly network: Network }): ReactNode => networkTypeName(network, useNetworkTypes()(network));

export function NetworksPage(): ReactNode {
  const networks = useApi<Network[]>(useProjectUrl()('/1.0/networks', { recursion: 1 }));
  const create = useMay()('project', 'can_create_networks') && (
    <Button tone="primary" icon={Plus} onClick={() => openDialog(<CreateNetwork />)}>
      Create network
    </Button>
  );
  return (
    <Page title="Networks" manual="networks/networks" actions={create}>
      <Inherited feature="networks" />
      <Loaded query={networks}>
        {(rows) => (
          <>
            <ObjectList
              label="Networks"
              rows={rows.filter(({ managed }) => managed)}
              rowKey={({ name }) => name}
              textOf={(row) => [row.name, row.description, row.type, ...subnetsOf(row).map(({ address }) => address)].join(' ')}
              empty={
                <Empty icon={NetworkIcon} title="No networks yet" action={create}>
                  A network connects instances with each other and the outside, and gives them addresses and names.
                </Empty>
              }
              columns={[
                NAME,
                { ...TYPE, isMinor: true },
                { title: 'Subnets', cell: (network) => <Subnets network={network} /> },
                { title: 'Status', isMinor: true, cell: ({ status }) => <Status status={status} /> },
                USED_BY_COLUMN,
              ]}
            />
            <Interfaces rows={rows.filter(({ managed, type }) => !managed && type !== 'loopback')} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Subnets({ network }: { readonly network: Network }): ReactNode {
  const subnets = subnetsOf(network);
  if (subnets.length === 0) return <None />;
  return subnets.map(({ address, hasNat }) => (
    <div key={address} className="subnet">
      {address} {hasNat && <Badge>NAT</Badge>}
    </div>
  ));
}

function Interfaces({ rows }: { readonly rows: readonly Network[] }): ReactNode {
  const { server_clustered: isClustered, server_name: member } = useSession().server.environment;
  if (rows.length === 0) return null;
  return (
    <Card title={isClustered ? `Host interfaces of ${member}` : 'Host interfaces'} isFlush>
      <Table label="Host interfaces" rows={rows} rowKey={({ name }) => name} empty={null} columns={[NAME, TYPE, USED_BY_COLUMN]} />
    </Card>
  );
}
