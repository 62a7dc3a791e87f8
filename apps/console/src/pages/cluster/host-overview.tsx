import type { ReactNode } from 'react';
import type { ClusterMemberState } from '@incus/api/cluster/cluster.js';
import type { Resources } from '@incus/api/host/resources.js';
import type { Server } from '@incus/api/server/server.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay } from '../../api/session.js';
import { UsageCharts } from '../../charts/usage-charts.js';
import { formatBytes, formatDuration } from '../../text/format.js';
import { isSilent } from '../../text/members.js';
import { Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Facts, Meter } from '../../ui/values.js';
import { type Host, locationOf, memberUrl, targetOf } from './hosts.js';

/** Usage, hardware and software of a member or a single server. @param facts Shown first. */
export function HostOverview({ host, facts }: { readonly host: Host; readonly facts?: Readonly<Record<string, ReactNode>> }): ReactNode {
  const answers = !isSilent(host);
  const at = (url: string): string | undefined => (answers ? appendQuery(url, { target: targetOf(host) }) : undefined);
  const environment = useApi<Server>(at('/1.0'), { refresh: 'actions' }).data?.environment;
  const resources = useApi<Resources>(at('/1.0/resources'), { refresh: 'actions' });
  const state = useApi<ClusterMemberState>(answers ? `${memberUrl(locationOf(host))}/state` : undefined, {
    refresh: 'actions',
    everyMs: 30_000,
  });
  const { cpu, memory } = resources.data ?? {};
  const pools = Object.entries(state.data?.storage_pools ?? {});
  const usageUrl = useMay()('server', 'can_view_sensitive') ? at('/1.0/x-usage/server') : undefined;
  const cards = (
    <>
      <Card title="Details">
        <Problem error={state.error ?? resources.error} />
        <Facts
          facts={{
            ...facts,
            Address: host.url.replace('https://', '') || environment?.addresses.join(', '),
            Version: host.x_release,
            System: environment && `${environment.os_name} ${environment.os_version}`,
            Kernel: environment && `${environment.kernel_version} (${environment.kernel_architecture})`,
            CPUs: cpu && [cpu.total, cpu.sockets[0]?.name].filter(Boolean).join(' × '),
            Memory: memory && formatBytes(memory.total),
            'Load average': state.data?.sysinfo.load_averages.map((load) => load.toFixed(2)).join(', '),
            Uptime: state.data && formatDuration(state.data.sysinfo.uptime),
          }}
        />
      </Card>
      {pools.length > 0 && (
        <Card title="Storage pools">
          {pools.map(([name, { space }]) => (
            <Meter key={name} label={name} used={space.used ?? 0} total={space.total} format={formatBytes} />
          ))}
        </Card>
      )}
    </>
  );
  if (usageUrl === undefined) return <div className="columns">{cards}</div>;
  return (
    <div className="with-aside">
      <UsageCharts url={usageUrl} />
      <div className="stack">{cards}</div>
    </div>
  );
}
