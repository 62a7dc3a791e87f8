import { type ReactNode, useMemo } from 'react';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { useMay } from '../../api/session.js';
import { Sparkline } from '../../charts/sparkline.js';
import { formatBytes } from '../../text/format.js';
import { isSilent } from '../../text/members.js';
import { Link } from '../../ui/link.js';
import { type Column, Table } from '../../ui/table.js';
import { Meter, None, Status } from '../../ui/values.js';
import { type Host, hostPage, isWell, locationOf, rolesOf } from './hosts.js';
import type { Load, OfEach } from './loads.js';

export function HostStatus({ host }: { readonly host: Host }): ReactNode {
  if (host.status !== 'Online' || isWell(host)) return <Status status={host.status} />;
  return <Status status={isSilent(host) ? 'Unreachable' : 'Degraded'} tone="warning" />;
}

interface MembersTableProps {
  readonly hosts: readonly Host[];
  readonly loads: OfEach<Load>;
  /** Columns at the right edge. */
  readonly more?: readonly (Column<Host> | false)[];
}

export function MembersTable({ hosts, loads, more = [] }: MembersTableProps): ReactNode {
  const seesAll = useMay()('server', 'can_view_sensitive');
  const instances = useInstanceSummaries(undefined).data;
  const counts = useMemo(() => {
    const byLocation = new Map<string, number>();
    for (const { location } of instances ?? []) byLocation.set(location, (byLocation.get(location) ?? 0) + 1);
    return byLocation;
  }, [instances]);
  const countOn = (host: Host): number => (host.isAlone ? (instances?.length ?? 0) : (counts.get(locationOf(host)) ?? 0));
  return (
    <Table
      label="Members"
      rows={hosts}
      rowKey={({ server_name }) => server_name}
      empty={null}
      columns={[
        {
          title: 'Name',
          sortBy: ({ server_name }) => server_name,
          cell: (host) => (
            <>
              <Link to={hostPage(host)}>{host.server_name}</Link>
              <div className="hint member-role">{rolesOf(host)}</div>
            </>
          ),
        },
        {
          title: 'Status',
          sortBy: ({ status }) => status,
          cell: (host) => (
            <span title={host.message}>
              <HostStatus host={host} />
            </span>
          ),
        },
        seesAll && { title: 'CPU', cell: ({ server_name }) => <Cpu load={loads.get(server_name)} /> },
        seesAll && { title: 'Memory', isMinor: true, cell: ({ server_name }) => <Memory load={loads.get(server_name)} /> },
        {
          title: seesAll ? 'Instances' : 'Your instances',
          isNumber: true,
          isMinor: seesAll,
          sortBy: countOn,
          cell: (host) => (instances === undefined ? <None /> : countOn(host).toLocaleString('en')),
        },
        { title: 'Version', isMinor: true, cell: ({ x_release }) => x_release ?? <None /> },
        ...more,
      ]}
    />
  );
}

function Cpu({ load }: { readonly load: Load | undefined }): ReactNode {
  if (load?.cpu === undefined || !load.totals.cpu) return <None />;
  return (
    <span className="load-cell" title="Of all its CPUs, in the last hour">
      <Sparkline values={load.history} least={load.totals.cpu / 4} />
      {Math.min(Math.round((load.cpu / load.totals.cpu) * 100), 100)} %
    </span>
  );
}

function Memory({ load }: { readonly load: Load | undefined }): ReactNode {
  if (load?.memory === undefined || !load.totals.memory) return <None />;
  return <Meter label="Memory" hidesLabel used={load.memory} total={load.totals.memory} format={formatBytes} />;
}
