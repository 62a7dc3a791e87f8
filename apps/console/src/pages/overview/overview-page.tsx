import { Box, Plus, WandSparkles } from 'lucide-react';
import type { ReactNode } from 'react';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { useInstanceSummaries } from '../../api/instance-summaries.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';
import { countOf } from '../../text/format.js';
import { ButtonLink } from '../../ui/button.js';
import { Link } from '../../ui/link.js';
import { Empty, Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { aloneOf, type Host, isWell, useMemberList } from '../cluster/hosts.js';
import { InstanceRows } from '../cluster/instance-rows.js';
import { useLoads } from '../cluster/loads.js';
import { MembersTable } from '../cluster/members-table.js';
import { DEFAULT_PROFILE, rootPoolOf } from '../setup/steps.js';
import { Capacity, Quotas } from './capacity.js';
import { RecentEvents, RunningOperations } from './feeds.js';
import { ClusterFigures, HealthFigure, InstanceFigures } from './figures.js';
import { Findings } from '../objects/findings.js';
import { useHealth } from './health.js';

const ROWS_MAX = 8;

const CREATE = (
  <ButtonLink to="/create-instance" tone="primary" icon={Plus}>
    Create instance
  </ButtonLink>
);

export function OverviewPage(): ReactNode {
  return useMay()('server', 'can_view_sensitive') ? <OfServer /> : <OfProject />;
}

/** Whether the default profile lacks a root disk: there is no pool yet, or the guide was left halfway. */
function useNeedsSetup(instances: readonly InstanceSummary[] | undefined): boolean {
  const isAsked = useMay()('server', 'can_edit') && instances?.length === 0;
  const { data: profile } = useApi<Profile>(isAsked ? DEFAULT_PROFILE : undefined);
  return isAsked && profile !== undefined && rootPoolOf(profile) === undefined;
}

function OfServer(): ReactNode {
  const { server } = useSession();
  const may = useMay();
  const isClustered = server.environment.server_clustered;
  const instances = useInstanceSummaries(undefined);
  const members = useMemberList();
  const hosts: readonly Host[] = isClustered ? (members.data ?? []) : [aloneOf(server)];
  const loads = useLoads(hosts);
  const health = useHealth(hosts);
  const needsSetup = useNeedsSetup(instances.data);
  const shown = hosts.toSorted((a, b) => Number(isWell(a)) - Number(isWell(b))).slice(0, ROWS_MAX);
  return (
    <Page title="Overview" actions={!needsSetup && may('project', 'can_create_instances') && CREATE}>
      {needsSetup && (
        <Card>
          <Empty
            icon={WandSparkles}
            title="Welcome to Incus"
            action={
              <ButtonLink to="/setup" tone="primary">
                Set up the server
              </ButtonLink>
            }
          >
            One short form sets up storage and a network.
          </Empty>
        </Card>
      )}
      <div className="figures">
        {may('server', 'can_edit') && <HealthFigure health={health} />}
        <InstanceFigures instances={instances} isOfAll isBrief={isClustered} />
        {isClustered && <ClusterFigures members={members.data} health={health.data} />}
      </div>
      <Problem error={health.error} />
      {health.data && <Findings title="Needs attention" findings={health.data.findings} omitted={health.data.omitted_findings} />}
      <div className="with-aside">
        <div className="stack">
          <Card
            title={isClustered ? 'Members' : 'Server'}
            isFlush
            actions={hosts.length > shown.length && <Link to="/cluster">All {countOf(hosts.length, 'member')}</Link>}
          >
            {isClustered ? (
              <Loaded query={members}>{() => <MembersTable hosts={shown} loads={loads} />}</Loaded>
            ) : (
              <MembersTable hosts={shown} loads={loads} />
            )}
          </Card>
          <Findings title="Notes of health" findings={health.data?.notes ?? []} shownFirst={0} />
          <RecentEvents project={undefined} />
        </div>
        <div className="stack">
          <Capacity hosts={hosts} loads={loads} />
          <RunningOperations project={undefined} />
        </div>
      </div>
    </Page>
  );
}

function OfProject(): ReactNode {
  const { project, projects, self } = useSession();
  const may = useMay();
  const instances = useInstanceSummaries(project);
  const create = may('project', 'can_create_instances') && CREATE;
  if (projects.length === 0 && self.roles.length === 0)
    return (
      <Page title="Overview">
        <Notice action={<ButtonLink to="/account">Your account</ButtonLink>}>
          You have no role here yet. Ask an administrator to add <code>{self.id}</code> to a group.
        </Notice>
      </Page>
    );
  return (
    <Page title="Overview" description={`Project ${project}`} actions={create}>
      <div className="figures">
        <InstanceFigures instances={instances} />
      </div>
      <div className="with-aside">
        <div className="stack">
          <Card title="Newest instances" isFlush actions={<Link to="/instances">All instances</Link>}>
            <Loaded query={instances}>
              {(rows) => (
                <InstanceRows
                  rows={rows.toSorted((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at)).slice(0, ROWS_MAX)}
                  empty={<Empty icon={Box} title="No instances yet" />}
                />
              )}
            </Loaded>
          </Card>
          {may('project', 'can_view_events') && <RecentEvents project={project} />}
        </div>
        <div className="stack">
          {may('project', 'can_view') && <Quotas />}
          {may('project', 'can_view_operations') && <RunningOperations project={project} />}
        </div>
      </div>
    </Page>
  );
}
