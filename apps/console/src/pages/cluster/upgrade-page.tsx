import { useQuery } from '@tanstack/react-query';
import { CircleFadingArrowUp } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { UpgradeCommand, UpgradeState } from '@incus/api/cluster/upgrade.js';
import { appendQuery } from '@incus/client/calls.js';
import { awaitsFinalize, nameOf, UPGRADE_DEFAULTS, type UpgradePlan, UpgradeStopped } from '@incus/client/rolling-upgrade.js';
import { useCell } from '../../api/cell.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { capitalised, countOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Checkbox } from '../../ui/fields.js';
import { Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge, None, Status } from '../../ui/values.js';
import { rolling, startUpgrade, type UpgradeRun, upgradeRun } from './upgrade-run.js';

export function UpgradePage(): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const run = useCell(upgradeRun);
  const isRunning = run !== undefined && run.end === undefined;
  const query = useQuery({
    queryKey: ['upgrade-plan'],
    queryFn: () => rolling.plan(),
    enabled: !isRunning,
    refetchInterval: 30_000,
    meta: { refresh: 'actions' },
  });
  const plan = query.data;
  const start = !isRunning && plan !== undefined && plan.steps.length > 0 && (
    <Button tone="primary" icon={CircleFadingArrowUp} disabled={plan.problems.length > 0} onClick={() => openDialog(<Start plan={plan} />)}>
      {run?.end !== undefined && 'error' in run.end ? 'Resume upgrade' : 'Start upgrade'}
    </Button>
  );
  return (
    <Page
      title="Upgrade"
      parent={{ title: isClustered ? 'Cluster' : 'Server', to: '/cluster' }}
      description={`${plan ? `Version ${plan.state.release}. ` : ''}Instances keep running${isClustered ? ' while one member after the other restarts' : ''}.`}
      manual="start/upgrading"
      actions={start}
    >
      {run && <Outcome run={run} />}
      {!isRunning && <Loaded query={query}>{(loaded) => <Obstacles plan={loaded} />}</Loaded>}
      <Steps plan={run?.plan ?? plan} run={run} />
      {isRunning && run.current !== undefined && <Output key={run.current} member={run.current} />}
    </Page>
  );
}

function Obstacles({ plan: { state, problems } }: { readonly plan: UpgradePlan }): ReactNode {
  if (awaitsFinalize(state))
    return (
      <Notice action={<Button onClick={() => openDialog(<Finalize state={state} />)}>Finalize</Button>}>
        <strong>The new version runs everywhere, and you can still go back to {state.release}.</strong> New features are available once you
        finalize.
      </Notice>
    );
  return (
    problems.length > 0 && (
      <Notice tone="warning">
        <strong>The upgrade cannot start yet.</strong>
        {problems.map((problem) => (
          <p key={problem}>{capitalised(problem)}.</p>
        ))}
      </Notice>
    )
  );
}

function Outcome({ run: { end, done } }: { readonly run: UpgradeRun }): ReactNode {
  if (end === undefined)
    return (
      <Notice>
        You can use other pages, but keep this browser tab open: it leads the upgrade. If you close it, start the upgrade again to resume.
      </Notice>
    );
  if ('summary' in end)
    return (
      <Notice tone="good" action={done.size > 0 && <Button onClick={() => location.reload()}>Load the new console</Button>}>
        {end.summary}
      </Notice>
    );
  if (!(end.error instanceof UpgradeStopped)) return <Problem error={end.error} />;
  const { member, reason, wayBack } = end.error;
  const [cause, ...output] = reason.split('\n');
  return (
    <Notice tone="bad">
      <div className="stack">
        <p>
          <strong>The upgrade stopped at {nameOf(member)}:</strong> {cause}
        </p>
        {output.join('') !== '' && <CodeBlock text={output.join('\n')} label="Copy the output" />}
        <p>Mend the cause and resume. {wayBack}</p>
      </div>
    </Notice>
  );
}

function StepStatus({ name, run }: { readonly name: string; readonly run: UpgradeRun }): ReactNode {
  const release = run.done.get(name);
  if (release !== undefined) return <Status status={`Upgraded to ${release}`} tone="good" />;
  if (run.end === undefined) return run.current === name ? <Status status="Upgrading" /> : <Status status="Waiting" tone="neutral" />;
  return run.current === name && 'error' in run.end ? <Status status="Failed" tone="bad" /> : <Status status="Unchanged" />;
}

function Steps({ plan, run }: { readonly plan: UpgradePlan | undefined; readonly run: UpgradeRun | undefined }): ReactNode {
  const { server_name: ownName } = useSession().server.environment;
  if (plan === undefined || plan.steps.length === 0) return null;
  return (
    <Card title="Plan" isFlush>
      <Table
        label="Plan"
        rows={plan.steps}
        rowKey={({ member }) => member.name}
        empty={null}
        columns={[
          { title: 'Step', width: '64px', isMinor: true, cell: (step) => plan.steps.indexOf(step) + 1 },
          {
            title: 'Member',
            cell: ({ member }) => (
              <span className="row">
                <strong>{member.name || ownName}</strong>
                {member.is_leader && member.name !== '' && <Badge>Leader</Badge>}
              </span>
            ),
          },
          { title: 'Version', cell: ({ member }) => member.release },
          { title: 'Command', cell: ({ command }) => (command === '' ? <None /> : <code>{command}</code>) },
          run !== undefined && { title: 'Status', cell: ({ member }) => <StepStatus name={member.name} run={run} /> },
        ]}
      />
    </Card>
  );
}

/** Reads fail while the member restarts, so their errors are not shown. The upgrade reports a member that does not return. */
function Output({ member }: { readonly member: string }): ReactNode {
  const url = appendQuery('/1.0/x-upgrade/command', { target: member || undefined });
  const { data } = useApi<UpgradeCommand>(url, { refresh: 'actions', everyMs: 1000 });
  return (
    <Card title={member === '' ? 'Output' : `Output of ${member}`}>
      {data?.output ? <CodeBlock text={data.output} label="Copy the output" /> : <p className="muted">No output yet.</p>}
      {data?.status === 'succeeded' && (
        <p className="muted">
          The command has ended. Waiting until the daemon has been healthy for {UPGRADE_DEFAULTS.settleSeconds} seconds.
        </p>
      )}
    </Card>
  );
}

function Start({ plan: { state, steps } }: { readonly plan: UpgradePlan }): ReactNode {
  const [keepsWayBack, setKeepsWayBack] = useState(false);
  // During an upgrade, members of the older release may not know the key.
  const canChoose = state.finalize === 'auto' && steps.length === state.members.length;
  return (
    <FormDialog
      title={steps[0]?.member.name === '' ? 'Upgrade this server' : `Upgrade ${countOf(steps.length, 'member')}`}
      submitLabel="Upgrade"
      command={[...(keepsWayBack ? [incus('config', 'set', 'cluster.upgrade_finalize=manual')] : []), incus('cluster', 'upgrade')]}
      onSubmit={async () => {
        if (keepsWayBack) await request('PATCH', '/1.0', { config: { 'cluster.upgrade_finalize': 'manual' } });
        await startUpgrade();
      }}
    >
      <p>Each daemon runs its command and restarts, which ends its open terminals and transfers. The upgrade stops at the first failure.</p>
      {canChoose && (
        <Checkbox
          label="Keep the way back until I finalize"
          hint="Otherwise you cannot go back once the last daemon is upgraded. The choice also holds for later upgrades."
          value={keepsWayBack}
          onChange={setKeepsWayBack}
        />
      )}
      {state.finalize === 'manual' && <p className="muted">You can go back to {state.release} until you finalize.</p>}
    </FormDialog>
  );
}

function Finalize({ state }: { readonly state: UpgradeState }): ReactNode {
  return (
    <ConfirmDialog
      title="Finalize the upgrade"
      submitLabel="Finalize"
      loses={[`the way back to version ${state.release}`]}
      command={incus('cluster', 'upgrade', '--finalize')}
      onSubmit={async () => {
        const summary = await rolling.finalize(false);
        const run = upgradeRun.get();
        upgradeRun.set(run && { ...run, end: { summary } });
      }}
    />
  );
}
