import { type ReactNode, useState } from 'react';
import { appendQuery, path } from '@incus/client/calls.js';
import { instanceKey, type InstanceName } from '../../api/instance-summaries.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { flag, incus } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Select } from '../../ui/fields.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge } from '../../ui/values.js';
import { memberUrl } from './hosts.js';

type Step =
  | { readonly kind: 'stop'; readonly graceMs: number }
  | { readonly kind: 'stateful-stop' | 'start' }
  | { readonly kind: 'move'; readonly to: string; readonly isLive?: boolean };

/** `GET /1.0/x-plans/evacuation/{member}`. */
interface EvacuationPlan {
  readonly instances: readonly (InstanceName & { readonly steps: readonly Step[]; readonly reason: string })[];
  readonly unsupported: readonly (InstanceName & { readonly what: string })[];
}

const MODES = [
  { value: '', label: 'As each instance is configured' },
  { value: 'migrate', label: 'Stop, move and start all' },
  { value: 'live-migrate', label: 'Migrate all live' },
  { value: 'stop', label: 'Stop all' },
  { value: 'stateful-stop', label: 'Stop all, and save their state' },
  { value: 'force-stop', label: 'Force all to stop' },
];

function textOf(step: Step): string {
  if (step.kind === 'move') return `${step.isLive ? 'migrate live' : 'move'} to ${step.to}`;
  if (step.kind === 'stop') return step.graceMs === 0 ? 'force stop' : 'stop';
  return step.kind === 'start' ? 'start' : 'stop with saved state';
}

const staysDown = (steps: readonly Step[]): boolean => steps.at(-1)?.kind.endsWith('stop') === true;
const nameOf = ({ name, project }: InstanceName): string => (project === 'default' ? name : `${name} (${project})`);

export function Evacuate({ name }: { readonly name: string }): ReactNode {
  const [mode, setMode] = useState('');
  const plan = useApi<EvacuationPlan>(appendQuery(path`/1.0/x-plans/evacuation/${name}`, { mode }), { refresh: 'actions' });
  return (
    <FormDialog
      title={`Evacuate ${name}`}
      isWide
      submitLabel="Evacuate"
      isIncomplete={plan.isFetching || plan.isError || plan.data?.unsupported.length !== 0}
      command={incus('cluster', 'evacuate', name, flag('action', mode))}
      onSubmit={(onProgress) => request('POST', `${memberUrl(name)}/state`, { action: 'evacuate', mode }, { onProgress })}
    >
      <p>Until you restore it, {name} runs no instances and its networks are down.</p>
      <Select label="What to do with its instances" options={MODES} value={mode} onChange={setMode} />
      <Loaded query={plan}>
        {({ instances, unsupported }) =>
          unsupported.length > 0 ? (
            <Notice tone="warning">
              This is not possible for {unsupported.map(nameOf).join(', ')}. The server does not support {unsupported[0]?.what}.
            </Notice>
          ) : instances.length === 0 ? (
            <Notice>{name} has no instances.</Notice>
          ) : (
            <Card isFlush>
              <Table
                label="Plan"
                rows={instances}
                rowKey={instanceKey}
                empty={null}
                columns={[
                  { title: 'Instance', sortBy: nameOf, cell: (instance) => <strong>{nameOf(instance)}</strong> },
                  {
                    title: 'Plan',
                    cell: ({ steps }) => (
                      <span className="row">
                        {steps.map(textOf).join(' → ') || 'stays stopped'}
                        {staysDown(steps) && <Badge tone="warning">stays down</Badge>}
                      </span>
                    ),
                  },
                  { title: 'Why', isMinor: true, cell: ({ reason }) => <span className="muted">{reason}</span> },
                ]}
              />
            </Card>
          )
        }
      </Loaded>
    </FormDialog>
  );
}
