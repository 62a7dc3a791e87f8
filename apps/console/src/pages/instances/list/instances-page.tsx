import { Box, MoveRight, Plus, SearchX, Trash2, Upload } from 'lucide-react';
import { type ReactNode, useEffect, useEffectEvent, useMemo, useState } from 'react';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { instanceKey, useInstanceSummaries } from '../../../api/instance-summaries.js';
import { useSearchParameter } from '../../../api/location.js';
import { notify } from '../../../api/notifications.js';
import { useAction } from '../../../api/requests.js';
import { useMay, useSession } from '../../../api/session.js';
import { countOf, typeName } from '../../../text/format.js';
import { matcherOf } from '../../../text/search.js';
import { Button, ButtonLink } from '../../../ui/button.js';
import { openDialog } from '../../../ui/dialog.js';
import { Checkbox, SearchField, Segments } from '../../../ui/fields.js';
import { Empty, Loaded, Problem } from '../../../ui/notice.js';
import { Card, Page } from '../../../ui/page.js';
import { useSettled } from '../../../ui/use-settled.js';
import { forEachInstance, namesOf } from '../bulk.js';
import { ConfirmDelete, ConfirmPower, needsConfirmation } from '../confirmations.js';
import { isRunning, POWER, power, type PowerAction } from '../power.js';
import { InstancesTable, useOrdered } from './instances-table.js';
import { shownStatus } from '../health.js';
import { MoveInstances } from '../move-dialog.js';
import { useSearchedAddresses } from './use-glances.js';

const STATES = [
  { value: '', label: 'All' },
  { value: 'running', label: 'Running' },
  { value: 'stopped', label: 'Stopped' },
];

export function InstancesPage(): ReactNode {
  const { project, projects } = useSession();
  const [scope, setScope] = useSearchParameter('all-projects');
  const instances = useInstanceSummaries(scope === '' ? project : undefined);
  const create = useMay()('project', 'can_create_instances') && (
    <ButtonLink to="/create-instance" tone="primary" icon={Plus}>
      Create instance
    </ButtonLink>
  );
  const allProjects = projects.length > 1 && (
    <Checkbox label="All projects" value={scope !== ''} onChange={(isOn) => setScope(isOn ? 'true' : '')} />
  );
  return (
    <Page
      title="Instances"
      manual="start/first-server"
      actions={
        <>
          {allProjects}
          {create && (
            <ButtonLink to="/import-instance" icon={Upload}>
              Import
            </ButtonLink>
          )}
          {create}
        </>
      }
    >
      <Loaded query={instances}>
        {(rows) =>
          rows.length > 0 ? (
            <Instances rows={rows} hasProjects={scope !== ''} />
          ) : (
            <Card>
              <Empty icon={Box} title="No instances yet" action={create}>
                An instance is a system container or a VM.
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

const textOf = (row: InstanceSummary): string =>
  [row.name, row.description, row.image, row.location, row.project, row.status, shownStatus(row), typeName(row.type), row.tags]
    .join(' ')
    .toLowerCase();

function Instances({ rows, hasProjects }: { readonly rows: readonly InstanceSummary[]; readonly hasProjects: boolean }): ReactNode {
  const [savedQuery, saveQuery] = useSearchParameter('q');
  // The address follows the field, and not the other way round: the router is too slow for typing.
  const [query, setQuery] = useState(savedQuery);
  const settledQuery = useSettled(query, 400);
  const save = useEffectEvent((text: string) => text !== savedQuery && location.pathname.endsWith('/instances') && saveQuery(text));
  useEffect(() => void save(settledQuery), [settledQuery]);
  const [state, setState] = useSearchParameter('status');
  const [ticked, setTicked] = useState<ReadonlySet<string>>(new Set());
  const { ordered, ...ordering } = useOrdered(rows);
  const addresses = useSearchedAddresses(rows, query);
  const texts = useMemo(
    () => ordered.map((row) => (addresses.data ? `${textOf(row)} ${addresses.data.get(instanceKey(row)) ?? ''}` : textOf(row))),
    [ordered, addresses.data],
  );
  const shown = useMemo(() => {
    const matches = matcherOf(query);
    const isInState = (row: InstanceSummary): boolean => state === '' || (state === 'running' ? isRunning(row) : row.status === 'Stopped');
    return ordered.filter((row, index) => isInState(row) && matches(texts[index] ?? ''));
  }, [ordered, texts, query, state]);
  // An action never reaches a row that the search hides.
  const selected = useMemo(() => (ticked.size === 0 ? [] : shown.filter((row) => ticked.has(instanceKey(row)))), [shown, ticked]);

  const may = useMay();
  const { project } = useSession();
  const action = useAction(({ kind, instances }: { kind: PowerAction; instances: readonly InstanceSummary[] }) =>
    forEachInstance(instances, (instance) => power(instance, kind)),
  );
  const run = (kind: PowerAction, among: readonly InstanceSummary[]): void => {
    const instances = among.filter(kind.appliesTo);
    const unknown = among.filter((row) => row.status === 'Error' && !kind.appliesTo(row));
    if (unknown.length > 0) notify(`Skipped because of the status Error: ${namesOf(unknown, project)}`, 'warning');
    if (needsConfirmation(kind, instances)) openDialog(<ConfirmPower action={kind} instances={instances} />);
    else action.run({ kind, instances });
  };

  return (
    <>
      <div className="toolbar">
        <SearchField label="Search instances" value={query} onChange={setQuery} />
        <Segments label="Status" options={STATES} value={state} onChange={setState} />
        <span className="grow muted" role="status">
          {selected.length > 0
            ? `${selected.length.toLocaleString('en')} selected`
            : `${shown.length < rows.length ? `${shown.length.toLocaleString('en')} of ` : ''}${countOf(rows.length, 'instance')}`}
          {action.isBusy && ' · working'}
        </span>
        {selected.length > 0 && (
          <div className="row" role="group" aria-label="Actions for the selected instances">
            {[POWER.start, POWER.restart, POWER.stop, POWER.kill].map((kind) => (
              <Button key={kind.label} icon={kind.icon} disabled={!selected.some(kind.appliesTo)} onClick={() => run(kind, selected)}>
                {kind.label}
              </Button>
            ))}
            {may('instance', 'can_edit') && (
              <Button icon={MoveRight} onClick={() => openDialog(<MoveInstances instances={selected} />)}>
                Move
              </Button>
            )}
            {may('instance', 'can_edit') && (
              <Button icon={Trash2} onClick={() => openDialog(<ConfirmDelete instances={selected} />)}>
                Delete
              </Button>
            )}
          </div>
        )}
        <Problem error={addresses.error} />
        <Problem
          error={action.error}
          action={
            <Button isSmall onClick={action.reset}>
              Dismiss
            </Button>
          }
        />
      </div>
      <Card isFlush>
        {shown.length === 0 ? (
          <Empty icon={SearchX} title={addresses.isLoading ? 'Reading the addresses…' : 'No instance matches'} />
        ) : (
          <InstancesTable
            rows={shown}
            {...ordering}
            hasProjects={hasProjects}
            ticked={ticked}
            onTick={setTicked}
            onPower={(kind, row) => run(kind, [row])}
          />
        )}
      </Card>
    </>
  );
}
