import { Boxes } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Stack } from '@incus/api/server/stack.js';
import { path } from '@incus/client/calls.js';
import { usePathParameters } from '../../api/location.js';
import { useMay, useSession } from '../../api/session.js';
import { capitalised } from '../../text/format.js';
import { Link } from '../../ui/link.js';
import { Empty, Notice } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Facts, None, Status, Time } from '../../ui/values.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { FailedServices, ServiceStatus } from './service-ends.js';
import { StackBackups } from './stack-backups.js';
import { StackFailover } from './stack-failover.js';
import { StackLogs } from './stack-logs.js';
import { StackButtons } from './stack-actions.js';
import { Ports, StackStatus } from './stack-values.js';
import { STACKS, useStack } from './stacks.js';
import './stacks.css';
import { StoredStackEditor } from './stored-stack-editor.js';
import { RoutesCard } from '../ingress/routes-card.js';
import { ProxyOffNotice } from '../ingress/proxy-settings.js';

export function StackPage(): ReactNode {
  const { name, tab } = usePathParameters('name', 'tab');
  const { project } = useSession();
  const may = useMay();
  return (
    <ObjectPage title={name} parent={STACKS} query={useStack({ name, project })}>
      {(stack) => (
        <Page
          title={name}
          parent={STACKS}
          badges={<StackStatus stack={stack} />}
          manual="instances/stacks"
          actions={<StackButtons stack={stack} />}
        >
          {stack.status === 'Interrupted' && (
            <Notice tone="bad">
              An update, a rollback or a move has not ended. If the server does not recover it, roll back, move the stack, or deploy it
              again to keep the present data.
            </Notice>
          )}
          <FailedServices stack={stack} />
          {stack.proxy_off && <ProxyOffNotice isOff />}
          <Sections
            base={path`/stacks/${name}`}
            current={tab}
            tabs={[
              { id: '', title: 'Services', content: <Services stack={stack} /> },
              { id: 'logs', title: 'Logs', isHidden: !may('instance', 'can_access_console'), content: <StackLogs stack={stack} /> },
              { id: 'backups', title: 'Backups', content: <StackBackups stack={stack} /> },
              { id: 'edit', title: 'Edit', isHidden: !may('instance', 'can_edit'), content: <StoredStackEditor stack={stack} /> },
            ]}
          />
        </Page>
      )}
    </ObjectPage>
  );
}

function Services({ stack }: { readonly stack: Stack }): ReactNode {
  const { services, volumes, networks, checkpoint } = stack;
  const { server_clustered: isClustered } = useSession().server.environment;
  const mayEdit = useMay()('instance', 'can_edit');
  const links = (names: readonly string[], pageOf: (...parts: string[]) => string): ReactNode =>
    names.length === 0
      ? ''
      : names.map((name) => (
          <div key={name}>
            <Link to={pageOf(...name.split('/'))}>{name}</Link>
          </div>
        ));
  return (
    <div className="with-aside">
      <Card title="Services" isFlush>
        <Table
          label="Services"
          rows={services}
          rowKey={({ instance }) => instance}
          empty={
            <Empty icon={Boxes} title="No services">
              The stack is down. Deploy it again under “Edit”, and it uses its volumes again.
            </Empty>
          }
          columns={[
            {
              title: 'Service',
              cell: ({ name, instance, image }) => (
                <>
                  <Link to={path`/instances/${instance}`}>{name}</Link>
                  <div className="detail-line">{image}</div>
                </>
              ),
            },
            { title: 'Status', cell: (service) => <ServiceStatus service={service} /> },
            { title: 'Health', cell: ({ health }) => (health === '' ? <None /> : <Status status={capitalised(health)} />) },
            isClustered && { title: 'Member', isMinor: true, cell: ({ location }) => location },
            { title: 'Ports', cell: (service) => <Ports services={[service]} /> },
          ]}
        />
      </Card>
      <div className="stack">
        <RoutesCard instances={services.map(({ instance }) => instance)} hasRoutes={services.some(({ urls }) => urls)} mayEdit={mayEdit} />
        <Card title="Details">
          <Facts
            facts={{
              Volumes: links(volumes, (pool, name) => path`/storage/${pool}/volumes/${name}`),
              Networks: links(networks, (name) => path`/networks/${name}`),
              'Rollback point': <Time value={checkpoint?.created_at} never="None to roll back" />,
            }}
          />
        </Card>
        {isClustered && <StackFailover stack={stack} />}
      </div>
    </div>
  );
}
