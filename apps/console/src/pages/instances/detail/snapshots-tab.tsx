import { CalendarClock, Camera, Copy, Disc3, History, Pencil, Trash2 } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../../api/queries.js';
import { request } from '../../../api/requests.js';
import { flag, incus, projectFlag } from '../../../text/commands.js';
import { formatBytes, formatTime } from '../../../text/format.js';
import { Button } from '../../../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog, RenameDialog } from '../../../ui/dialog.js';
import { Checkbox, Select, TextField } from '../../../ui/fields.js';
import { ManualLink } from '../../../ui/link.js';
import { Menu, type MenuEntry } from '../../../ui/menu.js';
import { Empty, Loaded, Notice } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { scheduleName } from '../../../ui/pickers.js';
import { PlanDialog } from '../../../ui/plan-dialog.js';
import { Table } from '../../../ui/table.js';
import { Badge, None, Time } from '../../../ui/values.js';
import { expiryName, SnapshotSchedule } from '../../backups/snapshot-schedule.js';
import { instanceUrl, isRunning, offersMemory, planOf } from '../power.js';
import { daysFromNow, EXPIRIES, type TabProps } from './tab.js';
import { CopyInstance, PublishInstance } from './transfer-dialogs.js';
import { useAllowed } from '../../../api/restrictions.js';

export function SnapshotsTab({ instance, may }: TabProps): ReactNode {
  const snapshots = useApi<InstanceSnapshot[]>(instanceUrl(instance, '/snapshots', { recursion: 1 }));
  const { name: instanceName, type, project, expanded_config: config = instance.config } = instance;
  const { 'snapshots.schedule': schedule = '', 'snapshots.expiry': expiry } = config;
  const setCommand = (keys: readonly string[]): string => incus('config', 'set', instanceName, keys, projectFlag(project));
  const isAllowed = useAllowed()('restricted.snapshots');
  const scheduling = <SnapshotSchedule targets={[{ name: instanceName, type, url: instanceUrl(instance), setCommand }]} config={config} />;
  const actions = (
    <>
      {!['', '@never'].includes(schedule) && (
        <Badge tone="info">
          {scheduleName(schedule)}
          {expiry && `, kept for ${expiryName(expiry)}`}
        </Badge>
      )}
      <ManualLink page="protection/snapshots" />
      {!isAllowed && <span className="muted">The project does not allow new snapshots</span>}
      {isAllowed && may('instance', 'can_edit') && (
        <Button icon={CalendarClock} isSmall onClick={() => openDialog(scheduling)}>
          Set schedule
        </Button>
      )}
      {isAllowed && may('instance', 'can_manage_snapshots') && (
        <Button icon={Camera} isSmall onClick={() => openDialog(<CreateSnapshot instance={instance} />)}>
          Take snapshot
        </Button>
      )}
    </>
  );
  return (
    <Card title="Snapshots" actions={actions} isFlush>
      <Loaded query={snapshots}>
        {(rows) => (
          <Table
            label="Snapshots"
            rows={rows.toReversed()}
            rowKey={({ name }) => name}
            empty={
              <Empty icon={Camera} title="No snapshots">
                A snapshot keeps the files and the configuration, so that you can go back to them.
              </Empty>
            }
            columns={[
              {
                title: 'Name',
                cell: ({ name, stateful }) => (
                  <span className="row">
                    <strong>{name}</strong>
                    {stateful && <Badge>with memory</Badge>}
                  </span>
                ),
              },
              { title: 'Taken', sortBy: ({ created_at }) => Date.parse(created_at), cell: ({ created_at }) => <Time value={created_at} /> },
              { title: 'Expires', isMinor: true, cell: ({ expires_at }) => <Time value={expires_at} /> },
              { title: 'Size', isMinor: true, isNumber: true, cell: ({ size }) => (size > 0 ? formatBytes(size) : <None />) },
              {
                title: 'Actions',
                cell: (snapshot) => <Menu label={`Actions for ${snapshot.name}`} entries={entriesFor(snapshot, { instance, may })} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function entriesFor(snapshot: InstanceSnapshot, { instance, may }: TabProps): (MenuEntry | false)[] {
  const { name } = snapshot;
  const url = instanceUrl(instance, path`/snapshots/${name}`);
  const command = (verb: string, ...rest: (string | false)[]): string =>
    incus('snapshot', verb, instance.name, name, rest, projectFlag(instance.project));
  const rename = (
    <RenameDialog
      name={name}
      command={(newName) => command('rename', newName)}
      onRename={(newName) => request('POST', url, { name: newName })}
    />
  );
  const remove = (
    <ConfirmDialog
      title={`Delete the snapshot ${name}`}
      submitLabel="Delete"
      loses={[`the state of ${instance.name} from ${formatTime(snapshot.created_at)}`]}
      command={command('delete')}
      onSubmit={() => request('DELETE', url)}
    />
  );
  const canManage = may('instance', 'can_manage_snapshots');
  return [
    may('instance', 'can_edit') && {
      label: 'Restore',
      icon: History,
      onAction: () => openDialog(<RestoreSnapshot instance={instance} snapshot={snapshot} />),
    },
    may('project', 'can_create_instances') && {
      label: 'Copy to a new instance',
      icon: Copy,
      onAction: () => openDialog(<CopyInstance instance={instance} snapshot={name} />),
    },
    may('project', 'can_create_images') && {
      label: 'Publish as an image',
      icon: Disc3,
      onAction: () => openDialog(<PublishInstance instance={instance} snapshot={name} />),
    },
    canManage && { label: 'Rename', icon: Pencil, onAction: () => openDialog(rename) },
    canManage && { label: 'Delete', icon: Trash2, isDanger: true, onAction: () => openDialog(remove) },
  ];
}

function RestoreSnapshot({ instance, snapshot }: { readonly instance: Instance; readonly snapshot: InstanceSnapshot }): ReactNode {
  const [stateful, setStateful] = useState(false);
  return (
    <PlanDialog
      title={`Restore ${instance.name} to ${snapshot.name}`}
      submitLabel="Restore"
      isDanger
      plans={[planOf(instance, { action: 'restore', snapshot: snapshot.name, stateful })]}
      command={incus('snapshot', 'restore', instance.name, snapshot.name, stateful && '--stateful', projectFlag(instance.project))}
      onSubmit={(onProgress) => request('PUT', instanceUrl(instance), { restore: snapshot.name, stateful }, { onProgress })}
    >
      <p>You will lose all changes to its files and configuration since {formatTime(snapshot.created_at)}.</p>
      {snapshot.stateful && (
        <Checkbox label="Restore the memory too" hint="It then runs on from that moment." value={stateful} onChange={setStateful} />
      )}
      {stateful && instance.type === 'container' && (
        <Notice tone="warning">The container can repeat random numbers that it has used since then, such as keys and tokens.</Notice>
      )}
    </PlanDialog>
  );
}

function CreateSnapshot({ instance }: { readonly instance: Instance }): ReactNode {
  const [name, setName] = useState('');
  const [days, setDays] = useState('');
  const [stateful, setStateful] = useState(false);
  const usual = instance.expanded_config?.['snapshots.expiry.manual'] || instance.expanded_config?.['snapshots.expiry'];
  return (
    <FormDialog
      title={`Take a snapshot of ${instance.name}`}
      submitLabel="Take snapshot"
      command={incus(
        'snapshot',
        'create',
        instance.name,
        name.trim() || undefined,
        flag('expiry', days && `${days}d`),
        stateful && '--stateful',
        projectFlag(instance.project),
      )}
      onSubmit={(onProgress) =>
        request(
          'POST',
          instanceUrl(instance, '/snapshots'),
          { name: name.trim(), stateful, expires_at: days === '' ? null : daysFromNow(days) },
          { onProgress },
        )
      }
    >
      <TextField label="Name" value={name} onChange={setName} placeholder="Numbered, if you leave it empty" autoFocus />
      <Select
        label="Expires"
        value={days}
        onChange={setDays}
        options={[{ value: '', label: usual ? `As configured (${usual})` : 'Never' }, ...EXPIRIES]}
      />
      {offersMemory(instance) && isRunning(instance) && (
        <Checkbox
          label="Include the memory"
          hint={instance.type === 'container' ? 'The container pauses while it is saved.' : 'The VM needs migration.stateful=true.'}
          value={stateful}
          onChange={setStateful}
        />
      )}
    </FormDialog>
  );
}
