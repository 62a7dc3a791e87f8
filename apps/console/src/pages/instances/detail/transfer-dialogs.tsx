import { type ReactNode, useState } from 'react';
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { appendQuery } from '@incus/client/calls.js';
import { useNavigate } from '../../../api/location.js';
import { notify } from '../../../api/notifications.js';
import { useApi } from '../../../api/queries.js';
import { type Progress, request } from '../../../api/requests.js';
import { useMembers, useSession } from '../../../api/session.js';
import { flag, incus, projectFlag } from '../../../text/commands.js';
import { entityOf } from '../../../text/entities.js';
import { FormDialog } from '../../../ui/dialog.js';
import { Checkbox, Select, TextField } from '../../../ui/fields.js';
import { Notice } from '../../../ui/notice.js';
import { PlanDialog } from '../../../ui/plan-dialog.js';
import { instancePage, instanceUrl, planOf } from '../power.js';

interface Props {
  readonly instance: Instance;
  readonly snapshot?: string;
}

const sourceOf = ({ instance, snapshot }: Props): string => (snapshot === undefined ? instance.name : `${instance.name}/${snapshot}`);

export function MoveInstance({ instance }: Props): ReactNode {
  const { name, project, location } = instance;
  const { projects } = useSession();
  const navigate = useNavigate();
  const members = useMembers().filter(({ server_name, roles }) => server_name !== location && !roles.includes('witness'));
  const pools = (useApi<string[]>('/1.0/storage-pools').data ?? []).map((url) => entityOf(url).name);
  const [to, setTo] = useState({ member: '', pool: '', project: '' });
  const pool = Object.values(instance.expanded_devices ?? {}).find(isRootDisk)?.['pool'];
  const runs = instance.status !== 'Stopped';
  const live = runs && instance.type === 'virtual-machine' && isTrue(instance.expanded_config?.['migration.stateful']) && to.project === '';
  // The server stops and starts an instance itself only for a move to another member.
  const restarts = runs && !live && to.member !== '' && to.project === '' && !instance.ephemeral;
  const isChosen = Object.values(to).some((value) => value !== '');
  const body = { name, migration: true, live, pool: to.pool, project: to.project };
  const query = { target: to.member || undefined };

  const move = async (onProgress: Progress): Promise<void> => {
    await request('POST', instanceUrl(instance, '', query), body, { onProgress });
    notify(`Moved ${name}`);
    if (to.project !== '') navigate(instancePage({ project: to.project, name }));
  };
  const stays = (current: string | undefined) => ({ value: '', label: `${current ?? ''} (stays)` });
  return (
    <PlanDialog
      title={`Move ${name}`}
      submitLabel={restarts ? 'Stop, move and start' : 'Move'}
      plans={isChosen ? [planOf(instance, { action: 'move', move: body }, query)] : []}
      command={incus(
        'move',
        name,
        flag('target', to.member),
        flag('storage', to.pool),
        flag('target-project', to.project),
        restarts && '--stateless',
        projectFlag(project),
      )}
      onSubmit={move}
    >
      {members.length > 0 && (
        <Select
          label="Member"
          value={to.member}
          onChange={(member) => setTo({ ...to, member })}
          options={[
            stays(location),
            ...members.map(({ server_name: value, status }) => ({
              value,
              label: status === 'Online' ? value : `${value} (${status})`,
              isDisabled: status !== 'Online',
            })),
          ]}
        />
      )}
      <Select
        label="Storage pool"
        value={to.pool}
        onChange={(value) => setTo({ ...to, pool: value })}
        options={[stays(pool), ...pools.filter((other) => other !== pool)]}
      />
      <Select
        label="Project"
        value={to.project}
        onChange={(value) => setTo({ ...to, project: value })}
        options={[stays(project), ...projects.filter((other) => other !== project)]}
      />
      {live && <Notice>The VM keeps running during the move (live migration).</Notice>}
    </PlanDialog>
  );
}

export function CopyInstance(props: Props): ReactNode {
  const { instance, snapshot } = props;
  const { project } = instance;
  const navigate = useNavigate();
  const [typed, setName] = useState(`${instance.name}-copy`);
  const [hasSnapshots, setHasSnapshots] = useState(false);
  const name = typed.trim();
  const copy = async (onProgress: Progress): Promise<void> => {
    const own = snapshot === undefined && { description: instance.description, ephemeral: instance.ephemeral };
    const source = { type: 'copy', source: sourceOf(props), instance_only: !hasSnapshots };
    await request('POST', appendQuery('/1.0/instances', { project }), { name, type: instance.type, source, ...own }, { onProgress });
    navigate(instancePage({ project, name }));
  };
  return (
    <FormDialog
      title={`Copy ${sourceOf(props)}`}
      submitLabel="Copy"
      command={incus('copy', sourceOf(props), name, snapshot === undefined && !hasSnapshots && '--instance-only', projectFlag(project))}
      onSubmit={copy}
    >
      <TextField label="Name of the copy" value={typed} onChange={setName} required autoFocus />
      {snapshot === undefined && <Checkbox label="Include the snapshots" value={hasSnapshots} onChange={setHasSnapshots} />}
    </FormDialog>
  );
}

export function PublishInstance(props: Props): ReactNode {
  const { instance, snapshot } = props;
  const [typed, setAlias] = useState('');
  const alias = typed.trim();
  const isBlocked = snapshot === undefined && instance.status !== 'Stopped';
  const publish = async (onProgress: Progress): Promise<void> => {
    const body = { source: { type: snapshot === undefined ? 'instance' : 'snapshot', name: sourceOf(props) }, aliases: [{ name: alias }] };
    await request('POST', appendQuery('/1.0/images', { project: instance.project }), body, { onProgress });
    notify(`Published the image ${alias}`);
  };
  return (
    <FormDialog
      title={`Publish ${sourceOf(props)} as an image`}
      submitLabel="Publish"
      isIncomplete={isBlocked}
      command={incus('publish', sourceOf(props), flag('alias', alias), projectFlag(instance.project))}
      onSubmit={publish}
    >
      {isBlocked && <Notice tone="warning">Stop the instance first, or publish one of its snapshots.</Notice>}
      <TextField
        label="Alias"
        value={typed}
        onChange={setAlias}
        required
        autoFocus
        hint="Everybody who can view this project's images can read all files in it."
      />
    </FormDialog>
  );
}
