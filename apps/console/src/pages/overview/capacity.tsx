import type { ReactNode } from 'react';
import { WITNESS_ROLE } from '@incus/api/cluster/witness.js';
import type { ProjectState } from '@incus/api/projects/project.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useSession } from '../../api/session.js';
import { formatBytes } from '../../text/format.js';
import { Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Meter } from '../../ui/values.js';
import type { Host } from '../cluster/hosts.js';
import { type Load, type OfEach, usePoolStates } from '../cluster/loads.js';

const formatCpus = (cpus: number): string => String(Number(cpus.toFixed(1)));

export function Capacity({ hosts, loads }: { readonly hosts: readonly Host[]; readonly loads: OfEach<Load> }): ReactNode {
  const servers = hosts.filter(({ roles }) => !roles.includes(WITNESS_ROLE));
  const measured = servers.flatMap(({ server_name }) => loads.get(server_name) ?? []).filter(({ cpu }) => cpu !== undefined);
  const sum = (of: (load: Load) => number | undefined): number => measured.reduce((total, load) => total + (of(load) ?? 0), 0);
  // A sum would count shared storage several times, and hide the member that runs full.
  const fullest = new Map<string, { used: number; total: number }>();
  for (const pools of usePoolStates(servers).values())
    for (const [name, { space }] of Object.entries(pools)) {
      const [here, known] = [{ used: space.used ?? 0, total: space.total }, fullest.get(name)];
      if (known === undefined || here.used * known.total > known.used * here.total) fullest.set(name, here);
    }
  const notes = [
    measured.length === 0 && 'CPU and memory appear after the first measurement.',
    measured.length > 0 &&
      measured.length < servers.length &&
      `CPU and memory are those of ${measured.length} of ${servers.length} members.`,
    servers.length > 1 && fullest.size > 0 && 'Pools are shown for their fullest member.',
  ].filter(Boolean);
  return (
    <Card title="Capacity">
      {measured.length > 0 && (
        <>
          <Meter label="Busy CPUs" used={sum(({ cpu }) => cpu)} total={sum(({ totals }) => totals.cpu)} format={formatCpus} />
          <Meter label="Memory" used={sum(({ memory }) => memory)} total={sum(({ totals }) => totals.memory)} format={formatBytes} />
        </>
      )}
      {[...fullest].map(([name, space]) => (
        <Meter key={name} label={`Pool ${name}`} {...space} format={formatBytes} />
      ))}
      {notes.length > 0 && <p className="hint">{notes.join(' ')}</p>}
    </Card>
  );
}

const QUOTA_NAMES: Readonly<Record<string, string>> = {
  containers: 'Containers',
  cpu: 'CPUs',
  disk: 'Disk',
  instances: 'Instances',
  memory: 'Memory',
  networks: 'Networks',
  processes: 'Processes',
  'virtual-machines': 'VMs',
};

export function Quotas(): ReactNode {
  const state = useApi<ProjectState>(path`/1.0/projects/${useSession().project}/state`, { allowsStale: true });
  return (
    <Card title="Quotas">
      <Loaded query={state}>
        {({ resources }) => {
          const limited = Object.entries(resources).filter(([, { Limit }]) => Limit >= 0);
          if (limited.length === 0) return <p className="muted">This project has no limits.</p>;
          return limited.map(([name, { Usage, Limit }]) => (
            <Meter
              key={name}
              label={QUOTA_NAMES[name] ?? name.replace(/^disk\./, 'Disk in ')}
              used={Usage}
              total={Limit}
              format={/^(memory|disk)/.test(name) ? formatBytes : String}
            />
          ));
        }}
      </Loaded>
    </Card>
  );
}
