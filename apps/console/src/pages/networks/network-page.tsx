import type { ReactNode } from 'react';
import { MEMBER_NETWORK_KEYS } from '@incus/api/networks/network-types.js';
import type { Network } from '@incus/api/networks/network.js';
import { path } from '@incus/client/calls.js';
import { useDrivers, useNetworkTypes } from '../../api/drivers.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { ConfirmDialog } from '../../ui/dialog.js';
import { Loaded, Notice, Problem } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { Badge, Status } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { ClusteredEditor } from '../objects/member-keys.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { InUse, UsedBy } from '../objects/used-by.js';
import { Forwards } from './forwards.js';
import { Leases } from './leases.js';
import { LoadBalancers } from './load-balancers.js';
import { MeshTab } from './mesh-tab.js';
import { NetworkMap } from './network-map.js';
import { isRouted, networkTypeName, subnetsOf } from './network.js';

const PARENT = { title: 'Networks', to: '/networks' };
const FEATURED = ['network', 'parent', 'vlan', 'ipv4.address', 'ipv4.nat', 'ipv6.address', 'ipv6.nat', 'dns.domain', 'security.acls'];

export function NetworkPage(): ReactNode {
  const { name, tab } = usePathParameters('name', 'tab');
  const url = useProjectUrl()(path`/1.0/networks/${name}`);
  const drivers = useDrivers();
  return (
    <ObjectPage title={name} parent={PARENT} query={useApi<Network>(url)}>
      {(network) => <Loaded query={drivers}>{() => <Shown network={network} url={url} tab={tab} />}</Loaded>}
    </ObjectPage>
  );
}

interface NetworkProps {
  readonly network: Network;
  readonly url: string;
}

function Shown({ network, url, tab }: NetworkProps & { readonly tab: string }): ReactNode {
  const { name, type, managed, status } = network;
  const info = useNetworkTypes()(network);
  const { project } = useSession();
  const canEdit = useMay(`network/${name}`)('network', 'can_edit') && managed;
  const badges = (
    <>
      <Badge>{networkTypeName(network, info)}</Badge>
      {managed ? <Status status={status} /> : <Badge tone="info">Host interface</Badge>}
    </>
  );
  const editor = (
    <ClusteredEditor
      url={url}
      name={name}
      entity={`network_${type}`}
      memberKeys={MEMBER_NETWORK_KEYS}
      featured={FEATURED}
      command={(verb) => ['network', verb, name, projectFlag(project)]}
      isReadOnly={!canEdit}
    />
  );
  const users = (
    <UsedBy urls={network.used_by} none="Nothing uses this network">
      Choose it when you create an instance, or add a NIC to an instance or a profile.
    </UsedBy>
  );
  return (
    <Page
      title={name}
      parent={PARENT}
      description={network.description}
      badges={badges}
      manual={info?.manual ?? 'networks/networks'}
      actions={<ObjectMenu remove={canEdit && <DeleteNetwork network={network} url={url} />} />}
    >
      <Inherited feature="networks" />
      {(status === 'Pending' || status === 'Errored') && (
        <Notice tone="warning">
          This network is not complete on all members. Delete it, or finish it with{' '}
          <code>{incus('network', 'create', name, `--type=${type}`, projectFlag(project))}</code>.
        </Notice>
      )}
      <Sections
        base={path`/networks/${name}`}
        current={tab}
        tabs={[
          { id: '', title: 'Overview', content: <NetworkMap network={network} /> },
          { id: 'tunnels', title: 'Tunnels', isHidden: !info?.tunnels, content: <MeshTab network={network} canEdit={canEdit} /> },
          { id: 'leases', title: 'Leases', isHidden: !isRouted(info), content: <Leases network={network} /> },
          {
            id: 'forwards',
            title: 'Forwards',
            isHidden: (info?.forwards ?? 'none') === 'none',
            content: info && <Forwards network={network} type={info} canEdit={canEdit} />,
          },
          {
            id: 'load-balancers',
            title: 'Load balancers',
            isHidden: !info?.load_balancers,
            content: info && <LoadBalancers network={network} type={info} canEdit={canEdit} />,
          },
          { id: 'configuration', title: 'Configuration', isHidden: !managed, content: editor },
          { id: 'used-by', title: 'Used by', content: users },
        ]}
      />
    </Page>
  );
}

function DeleteNetwork({ network, url }: NetworkProps): ReactNode {
  const { name, used_by: users } = network;
  const { project } = useSession();
  const [inProject, navigate] = [useProjectUrl(), useNavigate()];
  const info = useNetworkTypes()(network);
  const listUrl = (list: string): string => inProject(path`/1.0/networks/${name}/${list}`);
  const forwards = useApi<string[]>((info?.forwards ?? 'none') === 'none' ? undefined : listUrl('forwards'), { refresh: 'actions' });
  const balancers = useApi<string[]>(info?.load_balancers ? listUrl('load-balancers') : undefined, { refresh: 'actions' });
  const listeners = (noun: string, urls: readonly string[] = []): string[] =>
    urls.map((one) => `the ${noun} ${decodeURIComponent(one.replace(/^.*\/|\?.*$/g, ''))}`);
  const subnets = subnetsOf(network).map(({ address }) => address);
  if (users.length > 0)
    return (
      <InUse name={name} urls={users}>
        To delete the network, first remove it from these:
      </InUse>
    );
  return (
    <ConfirmDialog
      title={`Delete ${name}`}
      submitLabel="Delete"
      isIncomplete={forwards.isLoading || balancers.isLoading}
      loses={[
        `the network ${name} and its configuration${subnets.length === 0 ? '' : `, with ${subnets.join(' and ')}`}`,
        ...listeners('forward', forwards.data),
        ...listeners('load balancer', balancers.data),
      ]}
      command={incus('network', 'delete', name, projectFlag(project))}
      onSubmit={async () => {
        await request('DELETE', url);
        navigate('/networks');
      }}
    >
      <Problem error={forwards.error ?? balancers.error} />
    </ConfirmDialog>
  );
}
