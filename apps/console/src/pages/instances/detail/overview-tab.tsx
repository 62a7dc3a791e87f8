import { Network } from 'lucide-react';
import type { ReactNode } from 'react';
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { useApi } from '../../../api/queries.js';
import { useSession } from '../../../api/session.js';
import { UsageCharts } from '../../../charts/usage-charts.js';
import { formatBytes } from '../../../text/format.js';
import { spaced } from '../../../text/quantities.js';
import { CopyButton } from '../../../ui/button.js';
import { Link } from '../../../ui/link.js';
import { Empty, Notice, Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Table } from '../../../ui/table.js';
import { Facts, None, Time } from '../../../ui/values.js';
import { instanceUrl, isRunning } from '../power.js';
import { EgressCard } from './egress-card.js';
import { HealthCard } from './health-card.js';
import { useIsLost } from './lost-member.js';
import { NotesCard } from './notes-card.js';
import { PortsCard } from './ports-card.js';
import { StopsCard } from './stops-card.js';
import { limitsOf, type TabProps } from './tab.js';
import { TodoNotices } from './todo-notices.js';
import { RoutesCard } from '../../ingress/routes-card.js';
import { ProxyOffNotice } from '../../ingress/proxy-settings.js';

export function OverviewTab({ instance, may }: TabProps): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const { name, project, location, expanded_config: config = {}, expanded_devices: devices = {} } = instance;
  const { data: state, error } = useApi<InstanceState>(useIsLost(instance) ? undefined : instanceUrl(instance, '/state'), {
    everyMs: instance.status === 'Stopped' ? undefined : 3000,
  });
  const live = isRunning(instance) ? state : undefined;
  const root = Object.values(devices).find(isRootDisk);
  const facts = {
    Member: isClustered && <Link to={path`/cluster/${location}`}>{location}</Link>,
    Image: config['image.description'] ?? [config['image.os'], config['image.release']].filter(Boolean).join(' '),
    System: live?.os_info ? `${live.os_info.os} ${live.os_info.os_version}` : undefined,
    Architecture: instance.architecture,
    ...limitsOf(instance),
    'Root disk': root?.['pool'] !== undefined && (
      <p>
        {root['size'] && `${spaced(root['size'])} in `}
        <Link to={path`/storage/${root['pool']}`}>{root['pool']}</Link>
      </p>
    ),
    Profiles: instance.profiles.length > 0 && (
      <span className="chips">
        {instance.profiles.map((profile) => (
          <Link key={profile} to={path`/profiles/${profile}`}>
            {profile}
          </Link>
        ))}
      </span>
    ),
    Processes: live !== undefined && live.processes > 0 && live.processes,
    Started: live && <Time value={live.started_at} never="Unknown" />,
    Created: <Time value={instance.created_at} />,
  };
  const health = <HealthCard instance={instance} may={may} health={live?.x_health} />;
  const stops = <StopsCard instance={instance} />;
  return (
    <>
      <Problem error={error} />
      {state?.x_problem && <Notice tone="warning">{state.x_problem}</Notice>}
      {ROUTES_KEY in config && <ProxyOffNotice />}
      <TodoNotices instance={instance} may={may} />
      <div className="with-aside">
        <div className="stack">
          {live?.x_health && health}
          {!isRunning(instance) && stops}
          <UsageCharts url={appendQuery(path`/1.0/x-usage/instances/${name}`, { project })} />
          {(state !== undefined || !isRunning(instance)) && <Nics state={live} />}
          {isRunning(instance) && stops}
          <EgressCard instance={instance} may={may} />
        </div>
        <div className="stack">
          <Card title="Details">
            <Facts facts={facts} />
          </Card>
          <RoutesCard instances={[name]} hasRoutes={ROUTES_KEY in config} mayEdit={may('instance', 'can_edit')} />
          <PortsCard instance={instance} may={may} />
          <NotesCard instance={instance} may={may} />
          {!live?.x_health && health}
        </div>
      </div>
    </>
  );
}

function Nics({ state }: { readonly state: InstanceState | undefined }): ReactNode {
  const rows = Object.entries(state?.network ?? {}).filter(([, { type }]) => type !== 'loopback');
  return (
    <Card title="NICs" isFlush>
      <Table
        label="NICs"
        rows={rows}
        rowKey={([name]) => name}
        empty={<Empty icon={Network} title={state ? 'The instance reports no NIC' : 'Addresses are shown while the instance runs'} />}
        columns={[
          { title: 'Name', cell: ([name]) => <strong>{name}</strong> },
          {
            title: 'Addresses',
            cell: ([, { addresses }]) => {
              const global = addresses.filter(({ scope }) => scope === 'global');
              if (global.length === 0) return <None />;
              return global.map(({ address }) => (
                <div key={address} className="address">
                  {address}
                  <CopyButton text={address} label={`Copy ${address}`} />
                </div>
              ));
            },
          },
          { title: 'MAC address', isMinor: true, cell: ([, { hwaddr }]) => hwaddr },
          { title: 'Received', isMinor: true, isNumber: true, cell: ([, { counters }]) => formatBytes(counters.bytes_received) },
          { title: 'Sent', isMinor: true, isNumber: true, cell: ([, { counters }]) => formatBytes(counters.bytes_sent) },
        ]}
      />
    </Card>
  );
}
