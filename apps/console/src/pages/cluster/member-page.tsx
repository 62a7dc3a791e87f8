import { Box, Pencil } from 'lucide-react';
import { type ReactNode, Suspense } from 'react';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { path } from '@incus/client/calls.js';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { isSilent } from '../../text/members.js';
import { readableMessage } from '../../text/members.js';
import { Button } from '../../ui/button.js';
import { openDialog, RenameDialog } from '../../ui/dialog.js';
import { lazyComponent } from '../../ui/lazy.js';
import { Menu } from '../../ui/menu.js';
import { Empty, Loaded, Loading, Notice } from '../../ui/notice.js';
import { Card, Page, Tabs } from '../../ui/page.js';
import { ClusterPage } from './cluster-page.js';
import { HostOverview } from './host-overview.js';
import { HostTab, useHostTabs } from './host-tabs.js';
import { hostPage, isWell, memberUrl, rolesOf } from './hosts.js';
import { InstanceRows } from './instance-rows.js';
import { maintenanceOf, removalOf, restoreOf, retirementOf } from './member-actions.js';
import { HostStatus } from './members-table.js';
import { rebootOf } from './reboot-dialogs.js';
import { RebootProgress } from './reboot-progress.js';

const MemberConfiguration = lazyComponent(async () => (await import('./member-configuration.js')).MemberConfiguration);

const PARENT = { title: 'Cluster', to: '/cluster' };
const TABS = [
  { id: '', title: 'Overview' },
  { id: 'instances', title: 'Instances' },
];
const CONFIGURATION = { id: 'configuration', title: 'Configuration' };

export function MemberPage(): ReactNode {
  const { member: name, tab } = usePathParameters('member', 'tab');
  const { server_clustered: isClustered } = useSession().server.environment;
  const query = useApi<ClusterMember>(isClustered ? memberUrl(name) : undefined, { everyMs: 5000, allowsStale: true });
  const isAdministrator = useMay()('server', 'can_edit');
  if (!isClustered) return <ClusterPage />;
  const member = query.data;
  return (
    <Page
      title={name}
      parent={PARENT}
      badges={member && <HostStatus host={member} />}
      description={member?.description}
      actions={member && isAdministrator && <Actions member={member} />}
    >
      {isAdministrator && <RebootProgress of={name} />}
      <Loaded query={query}>{(loaded) => <Content member={loaded} tab={tab} />}</Loaded>
    </Page>
  );
}

function Actions({ member }: { readonly member: ClusterMember }): ReactNode {
  const name = member.server_name;
  const navigate = useNavigate();
  const maintenance = maintenanceOf(member);
  const rename = (
    <RenameDialog
      name={name}
      command={(newName) => incus('cluster', 'rename', name, newName)}
      onRename={async (newName) => {
        await request('POST', memberUrl(name), { server_name: newName });
        navigate(path`/cluster/${newName}`);
      }}
    />
  );
  return (
    <>
      {maintenance && (
        <Button icon={maintenance.icon} tone={member.status === 'Evacuated' ? 'primary' : undefined} onClick={maintenance.onAction}>
          {maintenance.label}
        </Button>
      )}
      <Menu
        label="More actions"
        className="button icon-only"
        entries={[
          // A failed evacuation leaves the member online, and some of its instances elsewhere.
          member.status === 'Online' && !isSilent(member) && { ...restoreOf(name), label: 'Bring evacuated instances back' },
          { label: 'Rename', icon: Pencil, onAction: () => openDialog(rename) },
          rebootOf(member),
          retirementOf(member),
          removalOf(member),
        ]}
      />
    </>
  );
}

function Content({ member, tab }: { readonly member: ClusterMember; readonly tab: string }): ReactNode {
  const tabs = [...TABS, ...useHostTabs(), CONFIGURATION];
  const current = tabs.find(({ id }) => id === tab)?.id ?? '';
  const facts = { Roles: rolesOf(member), Groups: member.groups.join(', '), 'Failure domain': member.failure_domain };
  return (
    <>
      {!isWell(member) && <Notice tone={member.status === 'Offline' ? 'bad' : 'warning'}>{readableMessage(member.message)}</Notice>}
      <Tabs base={hostPage(member)} current={current} tabs={tabs} />
      {current === '' && <HostOverview host={member} facts={facts} />}
      {current === 'instances' && <Instances member={member.server_name} />}
      <HostTab host={member} tab={current} />
      <Suspense fallback={<Loading />}>{current === 'configuration' && <MemberConfiguration name={member.server_name} />}</Suspense>
    </>
  );
}

function Instances({ member }: { readonly member: string }): ReactNode {
  return (
    <Card isFlush>
      <Loaded query={useInstanceSummaries(undefined)}>
        {(rows) => (
          <InstanceRows
            rows={rows.filter(({ location }) => location === member)}
            empty={<Empty icon={Box} title={`No instances on ${member}`} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
