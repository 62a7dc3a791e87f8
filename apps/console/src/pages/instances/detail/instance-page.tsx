import { Copy, Disc3, GitFork, MoveRight, Pencil, SquareTerminal, Trash2 } from 'lucide-react';
import { type ReactNode, Suspense, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { useNavigate, usePathParameters } from '../../../api/location.js';
import { useApi } from '../../../api/queries.js';
import { request, useAction } from '../../../api/requests.js';
import { type May, useMay, useSession } from '../../../api/session.js';
import { incus, projectFlag } from '../../../text/commands.js';
import { typeName } from '../../../text/format.js';
import { Button, ButtonLink } from '../../../ui/button.js';
import { openDialog, RenameDialog } from '../../../ui/dialog.js';
import { lazyComponent } from '../../../ui/lazy.js';
import { Menu } from '../../../ui/menu.js';
import { Empty, Loaded, Loading, Problem } from '../../../ui/notice.js';
import { Card, Page, Tabs } from '../../../ui/page.js';
import { Badge, Status } from '../../../ui/values.js';
import { hasReplication } from '../../replication/replication.js';
import { StackLink } from '../../stacks/stack-link.js';
import { ConfirmDelete, ConfirmPower, needsConfirmation } from '../confirmations.js';
import { instancePage, instanceUrl, isRunning, POWER, power, type PowerAction } from '../power.js';
import { FilesTab } from './files-tab.js';
import { ForkInstance } from './fork-dialog.js';
import { LifetimeNotice } from './lifetime-notice.js';
import { LogsTab } from './logs-tab.js';
import { LostNotice, NeedsMember, useIsLost } from './lost-member.js';
import { OverviewTab } from './overview-tab.js';
import { SnapshotsTab } from './snapshots-tab.js';
import type { TabProps } from './tab.js';
import { CopyInstance, MoveInstance, PublishInstance } from './transfer-dialogs.js';
import { EndNotice } from '../../objects/end-notice.js';
import { useFailure } from './stops-card.js';
import { shownStatus } from '../health.js';
import './instance-page.css';
import { SERVICE_KEY } from '@incus/api/server/stack.js';

const ConfigurationTab = lazyComponent(async () => (await import('./configuration-tab.js')).ConfigurationTab);
const HardwareTab = lazyComponent(async () => (await import('./hardware-tab.js')).HardwareTab);
const BackupsTab = lazyComponent(async () => (await import('./backups-tab.js')).BackupsTab);
const ReplicationTab = lazyComponent(async () => (await import('../../replication/instance-replication.js')).ReplicationTab);
const TerminalTab = lazyComponent(async () => (await import('./terminal-tab.js')).TerminalTab);
const ScreenTab = lazyComponent(async () => (await import('./screen-tab.js')).ScreenTab);

const PARENT = { title: 'Instances', to: '/instances' };

/** Any member can answer for the other tabs. */
const NEED_MEMBER = ['terminal', 'screen', 'files', 'logs'];

const tabsOf = ({ type }: Instance, may: May, canReplicate: boolean) => [
  { id: '', title: 'Overview', Content: OverviewTab },
  {
    id: 'terminal',
    title: 'Terminal',
    Content: TerminalTab,
    isHidden: !may('instance', 'can_exec') && !may('instance', 'can_access_console'),
  },
  { id: 'screen', title: 'Screen', Content: ScreenTab, isHidden: type !== 'virtual-machine' || !may('instance', 'can_access_console') },
  { id: 'devices', title: 'Hardware', Content: HardwareTab },
  { id: 'configuration', title: 'Configuration', Content: ConfigurationTab },
  { id: 'snapshots', title: 'Snapshots', Content: SnapshotsTab },
  { id: 'backups', title: 'Backups', Content: BackupsTab },
  { id: 'replication', title: 'Replication', Content: ReplicationTab, isHidden: !canReplicate },
  { id: 'files', title: 'Files', Content: FilesTab, isHidden: !may('instance', 'can_access_files') },
  { id: 'logs', title: 'Logs', Content: LogsTab },
];

export function InstancePage(): ReactNode {
  const { name, tab } = usePathParameters('name', 'tab');
  const { project } = useSession();
  const query = useApi<Instance>(instanceUrl({ project, name }), { everyMs: 15_000 });
  const may = useMay(`instance/${name}`);
  if (query.data !== undefined) return <Loaded query={query}>{(instance) => <Shown instance={instance} may={may} tab={tab} />}</Loaded>;
  return (
    <Page title={name} parent={PARENT}>
      <Loaded query={query}>{() => null}</Loaded>
    </Page>
  );
}

function Shown({ instance, may, tab }: TabProps & { readonly tab: string }): ReactNode {
  const tabs = tabsOf(instance, may, hasReplication(useSession().server));
  const current = tabs.find(({ id, isHidden }) => id === tab && !isHidden);
  const isLost = useIsLost(instance);
  const failure = useFailure(instance);
  const Content = isLost && NEED_MEMBER.includes(tab) ? NeedsMember : current?.Content;
  const [pending, setPending] = useState<PowerAction>();
  const action = useAction((kind: PowerAction) => power(instance, kind));
  const run = (kind: PowerAction): void => {
    if (needsConfirmation(kind, [instance])) return openDialog(<ConfirmPower action={kind} instances={[instance]} />);
    setPending(kind);
    action.run(kind);
  };
  const offered = (...kinds: readonly PowerAction[]): PowerAction[] =>
    kinds.filter((kind) => may('instance', 'can_update_state') && kind.appliesTo(instance));
  const actions = (
    <>
      {offered(POWER.start, POWER.resume, POWER.restart, POWER.stop).map((kind) => (
        <Button
          key={kind.label}
          icon={kind.icon}
          tone={isRunning(instance) ? undefined : 'primary'}
          isBusy={action.isBusy && pending === kind}
          onClick={() => run(kind)}
        >
          {kind.label}
        </Button>
      ))}
      {isRunning(instance) && tab === '' && may('instance', 'can_exec') && (
        <span className="minor">
          <ButtonLink to={instancePage(instance, 'terminal')} tone="primary" icon={SquareTerminal}>
            Open terminal
          </ButtonLink>
        </span>
      )}
      <MoreActions instance={instance} may={may} power={offered(POWER.pause, POWER.hibernate, POWER.boot, POWER.kill)} onPower={run} />
    </>
  );
  const badges = (
    <>
      <Badge>{typeName(instance.type)}</Badge>
      {instance.ephemeral && <Badge tone="warning">Ephemeral</Badge>}
      {failure ? <Status status={failure.summary} tone="bad" /> : <Status status={shownStatus(instance)} />}
      <StackLink instance={instance} />
    </>
  );
  return (
    <Page title={instance.name} parent={PARENT} badges={badges} description={instance.description} actions={actions}>
      <Problem
        error={action.error}
        action={
          <Button isSmall onClick={action.reset}>
            Dismiss
          </Button>
        }
      />
      {isLost && <LostNotice instance={instance} may={may} />}
      {failure && <EndNotice instance={instance} end={failure} />}
      <LifetimeNotice instance={instance} may={may} />
      <Tabs base={instancePage(instance)} current={tab} tabs={tabs} />
      <Suspense fallback={<Loading />}>
        {Content && <Content instance={instance} may={may} />}
        {current === undefined && (
          <Card>
            <Empty title="This page is not available for this instance, or with your role" />
          </Card>
        )}
      </Suspense>
    </Page>
  );
}

function MoreActions({
  instance,
  may,
  power: kinds,
  onPower,
}: TabProps & { readonly power: readonly PowerAction[]; readonly onPower: (kind: PowerAction) => void }): ReactNode {
  const navigate = useNavigate();
  const { name, project } = instance;
  const canEdit = may('instance', 'can_edit');
  const canFork = may('project', 'can_create_instances');
  const rename = (
    <RenameDialog
      name={name}
      obstacle={
        instance.config[SERVICE_KEY] !== undefined
          ? 'It is a service of a stack, which would lose it. Rename the service in the Compose file.'
          : instance.status !== 'Stopped' && 'Stop the instance first.'
      }
      command={(newName) => incus('rename', name, newName, projectFlag(project))}
      onRename={async (newName) => {
        await request('POST', instanceUrl(instance), { name: newName });
        navigate(instancePage({ project, name: newName }));
      }}
    />
  );
  return (
    <Menu
      label="More actions"
      className="button icon-only"
      entries={[
        ...kinds.map((kind) => ({ label: kind.label, icon: kind.icon, onAction: () => onPower(kind) })),
        canEdit && { label: 'Move', icon: MoveRight, onAction: () => openDialog(<MoveInstance instance={instance} />) },
        may('project', 'can_create_instances') && {
          label: 'Copy',
          icon: Copy,
          onAction: () => openDialog(<CopyInstance instance={instance} />),
        },
        canFork && { label: 'Fork', icon: GitFork, onAction: () => openDialog(<ForkInstance instance={instance} />) },
        canEdit && { label: 'Rename', icon: Pencil, onAction: () => openDialog(rename) },
        may('project', 'can_create_images') && {
          label: 'Publish as an image',
          icon: Disc3,
          onAction: () => openDialog(<PublishInstance instance={instance} />),
        },
        canEdit && {
          label: 'Delete',
          icon: Trash2,
          isDanger: true,
          onAction: () => openDialog(<ConfirmDelete instances={[instance]} onDeleted={() => navigate('/instances')} />),
        },
      ]}
    />
  );
}
