import { CircleFadingArrowUp, Copy, Network, Plus, Power } from 'lucide-react';
import type { ReactNode } from 'react';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { path } from '@incus/client/calls.js';
import { usePathParameters } from '../../api/location.js';
import { useMay, useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { readableMessage } from '../../text/members.js';
import { Button, ButtonLink } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { Card, Page, Tabs } from '../../ui/page.js';
import { ApiAddress } from '../networks/api-address.js';
import { hasReplication } from '../replication/replication.js';
import { HostOverview } from './host-overview.js';
import { HostTab, useHostTabs } from './host-tabs.js';
import { aloneOf, isWell, useMemberList } from './hosts.js';
import { AddMember, EnableClustering, JOIN_TOKENS } from './join-dialogs.js';
import { useLoads } from './loads.js';
import { maintenanceOf, removalOf, retirementOf } from './member-actions.js';
import { HostStatus, MembersTable } from './members-table.js';
import { OpenTokens } from './open-tokens.js';
import { RebootMembers, rebootOf, RebootServer } from './reboot-dialogs.js';
import { RebootProgress } from './reboot-progress.js';

const UPGRADE = (
  <ButtonLink to="/upgrade" icon={CircleFadingArrowUp}>
    Upgrade
  </ButtonLink>
);

export function ClusterPage(): ReactNode {
  return useSession().server.environment.server_clustered ? <Cluster /> : <SingleServer />;
}

function SingleServer(): ReactNode {
  const host = aloneOf(useSession().server);
  const [{ tab }, tabs] = [usePathParameters('tab'), useHostTabs()];
  const current = tabs.find(({ id }) => id === tab)?.id ?? '';
  const actions = useMay()('server', 'can_edit') && (
    <>
      {UPGRADE}
      <Button icon={Power} onClick={() => openDialog(<RebootServer name={host.server_name} />)}>
        Reboot
      </Button>
      <Button icon={Network} onClick={() => openDialog(<EnableClustering />)}>
        Enable clustering
      </Button>
    </>
  );
  return (
    <Page
      title={host.server_name}
      badges={<HostStatus host={host} />}
      description="A single server"
      manual="clusters/clusters"
      actions={actions}
    >
      {tabs.length > 0 && (
        <Tabs base={path`/cluster/${host.server_name}`} current={current} tabs={[{ id: '', title: 'Overview' }, ...tabs]} />
      )}
      {current === '' ? <HostOverview host={host} /> : <HostTab host={host} tab={current} />}
    </Page>
  );
}

function Cluster(): ReactNode {
  const members = useMemberList();
  const isAdministrator = useMay()('server', 'can_edit');
  const actions = (
    <>
      {hasReplication(useSession().server) && (
        <ButtonLink to="/replication" icon={Copy}>
          Replication
        </ButtonLink>
      )}
      {isAdministrator && UPGRADE}
      {isAdministrator && (
        <Button icon={Power} onClick={() => openDialog(<RebootMembers />)}>
          Rolling reboot
        </Button>
      )}
      {isAdministrator && (
        <Button tone="primary" icon={Plus} onClick={() => openDialog(<AddMember />)}>
          Add member
        </Button>
      )}
    </>
  );
  return (
    <Page title="Cluster" description={members.data && countOf(members.data.length, 'member')} manual="clusters/clusters" actions={actions}>
      {isAdministrator && <RebootProgress />}
      <Loaded query={members}>{(rows) => <Members members={rows} isAdministrator={isAdministrator} />}</Loaded>
      {isAdministrator && <OpenTokens kind={JOIN_TOKENS} />}
      {isAdministrator && <ApiAddress />}
    </Page>
  );
}

function Members({
  members,
  isAdministrator,
}: {
  readonly members: readonly ClusterMember[];
  readonly isAdministrator: boolean;
}): ReactNode {
  const unwell = members.filter((member) => !isWell(member));
  return (
    <>
      {unwell.length > 0 && (
        <Notice tone="warning">
          {unwell.map(({ server_name, message }) => (
            <p key={server_name}>
              <strong>{server_name}:</strong> {readableMessage(message)}
            </p>
          ))}
        </Notice>
      )}
      <Card isFlush>
        <MembersTable
          hosts={members}
          loads={useLoads(members)}
          more={[
            { title: 'Address', isMinor: true, cell: ({ url }) => url.replace('https://', '') },
            isAdministrator && {
              title: 'Actions',
              cell: (host) => (
                <Menu
                  label={`Actions for ${host.server_name}`}
                  entries={[maintenanceOf(host), rebootOf(host), ...(members.length > 1 ? [retirementOf(host), removalOf(host)] : [])]}
                />
              ),
            },
          ]}
        />
      </Card>
    </>
  );
}
