import { Globe } from 'lucide-react';
import type { ReactNode } from 'react';
import { usePathParameters } from '../../api/location.js';
import { useMay, useSession } from '../../api/session.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { ObjectList } from '../objects/object-list.js';
import { Sections } from '../objects/object-page.js';
import { useProjectScope } from '../objects/project-scope.js';
import { CertificatesTab } from './certificates-tab.js';
import { DomainsCard } from './domains-card.js';
import { useProject, useRoutes } from './ingress.js';
import { KeptLocksCard } from './kept-locks-card.js';
import { ProxyButton, ProxyOffNotice } from './proxy-settings.js';
import { RouteButtons } from './route-buttons.js';
import { AddRouteButton } from './route-dialogs.js';
import { CheckStatus, RouteBadges, RouteLink, RouteProblem, RouteTargets } from './route-values.js';

export function RoutesPage(): ReactNode {
  const { tab } = usePathParameters('tab');
  const may = useMay();
  const actions = (
    <>
      <ProxyButton />
      {may('instance', 'can_edit') && <AddRouteButton />}
    </>
  );
  return (
    <Page title="Routes" manual="networks/routes" actions={actions}>
      <ProxyOffNotice />
      <Sections
        base="/routes"
        current={tab}
        tabs={[
          { id: '', title: 'Routes', content: <RoutesTab /> },
          { id: 'certificates', title: 'Certificates', content: <CertificatesTab /> },
        ]}
      />
    </Page>
  );
}

function RoutesTab(): ReactNode {
  const [scope, allProjects] = useProjectScope();
  const project = useProject(useSession().project);
  return (
    <>
      <Loaded query={useRoutes(scope)}>
        {(routes) => (
          <ObjectList
            label="Routes"
            actions={allProjects}
            rows={routes}
            rowKey={({ name }) => name}
            textOf={({ name, status, backends, options }) =>
              [name, status, options?.redirect, options?.to, ...backends.map(({ instance }) => instance)].join(' ')
            }
            empty={
              <Empty icon={Globe} title="No routes">
                A route gives an instance or a service a host name and a certificate.
              </Empty>
            }
            columns={[
              {
                title: 'Address',
                sortBy: ({ name }) => name,
                cell: (route) => (
                  <>
                    <RouteLink url={route.url} />
                    <RouteBadges route={route} />
                  </>
                ),
              },
              scope === undefined && { title: 'Project', isMinor: true, sortBy: (route) => route.project, cell: (route) => route.project },
              { title: 'Target', isMinor: true, cell: (route) => <RouteTargets route={route} /> },
              { title: 'Status', sortBy: ({ status }) => status, cell: ({ status }) => <CheckStatus status={status} /> },
              { title: 'Problem', isMinor: true, width: '35%', cell: (route) => <RouteProblem route={route} /> },
              { title: 'Actions', cell: (route) => <RouteButtons route={route} /> },
            ]}
          />
        )}
      </Loaded>
      {scope !== undefined && <KeptLocksCard project={scope} />}
      {project && scope !== undefined && <DomainsCard project={project} />}
    </>
  );
}
