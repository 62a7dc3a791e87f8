import { CalendarClock, Camera, LifeBuoy, SearchX } from 'lucide-react';
import { type ReactNode, useMemo, useState } from 'react';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Protection } from '@incus/api/cluster/protection.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { searched } from '../../text/search.js';
import { Button, ButtonLink } from '../../ui/button.js';
import { Checkbox, SearchField } from '../../ui/fields.js';
import { Link } from '../../ui/link.js';
import { Empty, Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Figure } from '../../ui/values.js';
import { scopeOf, useJobs, useRepositories } from '../backups/backups.js';
import { Findings } from '../objects/findings.js';
import { useProjectScope } from '../objects/project-scope.js';
import { openBackupSchedule, openSnapshotSchedule } from './remedies.js';
import { KINDS, pageOf, type Row, rowsOf } from './rows.js';
import { DrillCell, FailoverCell, GapsCell, RestoreCell, RowMenu } from './status-cells.js';

/** Each read lists the repositories, so events do not cause one. */
const READ = { refresh: 'actions', everyMs: 60_000 } as const;

export function StatusTab(): ReactNode {
  const [project, allProjects] = useProjectScope();
  const objects = useApi<Protection[]>(appendQuery('/1.0/x-protection', scopeOf(project)), READ);
  const [jobs, repositories] = [useJobs(project), useRepositories()];
  const health = useApi<HealthReport>(useMay()('server', 'can_edit') ? '/1.0/x-health' : undefined, READ);
  const findings = health.data?.findings.filter(({ protection }) => protection) ?? [];
  const rows = useMemo(() => rowsOf(objects.data ?? [], jobs.data ?? []), [objects.data, jobs.data]);
  return (
    <>
      {repositories.data?.length === 0 && (
        <Notice
          tone="warning"
          action={
            <ButtonLink to="/backups" isSmall>
              Repositories
            </ButtonLink>
          }
        >
          Backups need a repository, and this project has none.
        </Notice>
      )}
      <Problem error={repositories.error} />
      <Problem error={health.error} />
      <Findings title="Findings of health" findings={findings} />
      <Loaded query={objects}>
        {() => (
          <Loaded query={jobs}>
            {() => (
              <>
                {rows.length > 0 && <Figures rows={rows} findingCount={findings.length} />}
                <Objects rows={rows} repositories={repositories.data?.map(({ name }) => name) ?? []} hasProjects={project === undefined}>
                  {allProjects}
                </Objects>
              </>
            )}
          </Loaded>
        )}
      </Loaded>
    </>
  );
}

function Figures({ rows, findingCount }: { readonly rows: readonly Row[]; readonly findingCount: number }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const share = (all: readonly Row[], counts: (row: Row) => unknown): string => `${all.filter(counts).length} of ${all.length}`;
  const instances = rows.filter(({ type }) => type === 'instance');
  return (
    <div className="figures">
      <Figure label="Can be restored" note="from a backup repository">
        {share(rows, ({ newest }) => newest)}
      </Figure>
      <Figure label="Proven" note="instances that passed a drill">
        {share(instances, ({ newest }) => newest?.proven_at)}
      </Figure>
      <Figure label="Fail over" note={isClustered ? 'instances, without your help' : 'A failover needs a cluster'}>
        {isClustered ? share(instances, ({ failover }) => failover.status === 'automatic') : '–'}
      </Figure>
      <Figure label="With gaps" note={findingCount === 0 ? 'listed first' : `and ${countOf(findingCount, 'finding')} of health`}>
        {share(rows, ({ gaps }) => gaps.length)}
      </Figure>
    </div>
  );
}

interface ObjectsProps {
  readonly rows: readonly Row[];
  readonly repositories: readonly string[];
  readonly hasProjects: boolean;
  readonly children: ReactNode;
}

const urgency = ({ gaps }: Row): number => (gaps.some(({ isFailure }) => isFailure) ? 0 : gaps.length > 0 ? 1 : 2);

const describe = ({ type, pool, location, project }: Row, hasProjects: boolean): string =>
  [KINDS[type].title, type !== 'instance' && `in ${pool}`, location && `on ${location}`, hasProjects && `of ${project}`]
    .filter(Boolean)
    .join(' ');

function Objects({ rows, repositories, hasProjects, children }: ObjectsProps): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const mayEdit = useMay()('instance', 'can_edit');
  const [search, setSearch] = useState('');
  const [ticked, setTicked] = useState<ReadonlySet<string>>(new Set());
  const textOf = (row: Row): string =>
    [row.name, describe(row, hasProjects), row.newest?.repository, ...row.gaps.map(({ text }) => text)].join(' ');
  const shown = searched(rows, search, textOf).toSorted((a, b) => urgency(a) - urgency(b));
  const chosen = shown.filter(({ key }) => ticked.has(key));
  const withSnapshots = chosen.filter(({ type }) => type !== 'bucket');
  const tick = (key: string, isOn: boolean): void =>
    setTicked(new Set(isOn ? [...ticked, key] : [...ticked].filter((other) => other !== key)));
  const nameCell = (row: Row): ReactNode => (
    <div className="protection-name">
      {mayEdit && (
        <input
          type="checkbox"
          aria-label={`Select ${row.name}`}
          checked={ticked.has(row.key)}
          onChange={({ target }) => tick(row.key, target.checked)}
        />
      )}
      <div>
        <Link to={pageOf(row)}>{row.name}</Link>
        <div className="hint">{describe(row, hasProjects)}</div>
      </div>
    </div>
  );
  return (
    <>
      <div className="toolbar">
        <SearchField label="Search" value={search} onChange={setSearch} />
        {children}
        <span className="grow" />
        {mayEdit && shown.length > 0 && (
          <>
            <Checkbox
              label="Select all"
              value={chosen.length === shown.length}
              onChange={(isOn) => setTicked(new Set(isOn ? shown.map(({ key }) => key) : []))}
            />
            <Button
              icon={CalendarClock}
              disabled={chosen.length === 0 || repositories.length === 0}
              onClick={() => openBackupSchedule(chosen, repositories)}
            >
              Backup schedule
            </Button>
            <Button icon={Camera} disabled={withSnapshots.length === 0} onClick={() => openSnapshotSchedule(withSnapshots)}>
              Snapshot schedule
            </Button>
          </>
        )}
      </div>
      <Card isFlush>
        <Table
          label="Protection"
          rows={shown}
          rowKey={({ key }) => key}
          empty={
            rows.length > 0 ? (
              <Empty icon={SearchX} title="Nothing matches" />
            ) : (
              <Empty icon={LifeBuoy} title="Nothing to protect">
                Each instance, volume and bucket is listed here, with its failover and its newest backup.
              </Empty>
            )
          }
          columns={[
            { title: 'Name', cell: nameCell },
            isClustered && { title: 'Failover', isMinor: true, cell: (row) => <FailoverCell row={row} repositories={repositories} /> },
            {
              title: 'Restorable to',
              sortBy: ({ newest }) => Date.parse(newest?.restorable_to ?? '') || 0,
              cell: (row) => <RestoreCell row={row} />,
            },
            { title: 'Last drill passed', isMinor: true, cell: (row) => <DrillCell row={row} repositories={repositories} /> },
            { title: 'Gaps', sortBy: urgency, cell: (row) => <GapsCell row={row} repositories={repositories} /> },
            { title: 'Actions', cell: (row) => <RowMenu row={row} repositories={repositories} /> },
          ]}
        />
      </Card>
    </>
  );
}
