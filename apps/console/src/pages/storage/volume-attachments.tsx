import { Link2, Unlink } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { type InstanceName, useInstanceSummaries } from '../../api/instance-summaries.js';
import { update } from '../../api/requests.js';
import { useMay } from '../../api/session.js';
import { incus, projectFlag, withoutEmpty } from '../../text/commands.js';
import { compareNames, sentenceOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { EntityLink, Link } from '../../ui/link.js';
import { Empty, Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { instanceUrl } from '../instances/power.js';
import { usersOf } from '../objects/users.js';
import type { VolumeName } from './storage.js';

interface VolumeProps {
  readonly at: VolumeName;
  readonly volume: StorageVolume;
}

export function Attachments({ at, volume }: VolumeProps): ReactNode {
  const canEdit = useMay()('instance', 'can_edit');
  const attach = canEdit && (
    <Button isSmall icon={Link2} onClick={() => openDialog(<Attach at={at} volume={volume} />)}>
      Attach
    </Button>
  );
  return (
    <Card title="Attached to" actions={attach} isFlush>
      <Table
        label="Attached to"
        rows={usersOf(volume.used_by)}
        rowKey={({ url }) => url}
        empty={
          <Empty icon={Unlink} title="Not attached">
            {volume.content_type === 'filesystem'
              ? 'Attach it to an instance, where it appears as a directory.'
              : 'Attach it to a VM, where it appears as a drive.'}
          </Empty>
        }
        columns={[
          { title: 'Name', sortBy: ({ name }) => name, cell: ({ url }) => <EntityLink url={url} /> },
          { title: 'Kind', cell: ({ kind, project }) => `${sentenceOf(kind)}${project === at.project ? '' : ` in ${project}`}` },
          canEdit && {
            title: 'Actions',
            cell: (user) =>
              user.kind === 'instance' &&
              user.project === at.project && (
                <Button isSmall onClick={() => openDialog(<Detach at={at} instance={user} />)}>
                  Detach
                </Button>
              ),
          },
        ]}
      />
    </Card>
  );
}

function Attach({ at, volume }: VolumeProps): ReactNode {
  const { project, pool, name, target } = at;
  const hasFiles = volume.content_type === 'filesystem';
  const instances = useInstanceSummaries(project);
  const fitting = (instances.data ?? [])
    .filter(({ type, location }) => (hasFiles || type === 'virtual-machine') && (target === undefined || location === target))
    .map((instance) => instance.name)
    .toSorted(compareNames);
  const [instance, setInstance] = useState('');
  const [typedDevice, setDevice] = useState(name);
  const [typedPath, setPath] = useState(hasFiles ? `/mnt/${name}` : '');
  const [device, path] = [typedDevice.trim(), typedPath.trim()];
  const attach = (): Promise<void> =>
    update<Instance>(instanceUrl({ project, name: instance }), (current) => {
      if (Object.hasOwn(current.expanded_devices ?? current.devices, device))
        throw new Error(`Instance "${instance}" already has a device "${device}". Choose a different device name`);
      return { ...current, devices: { ...current.devices, [device]: withoutEmpty({ type: 'disk', pool, source: name, path }) } };
    });
  return (
    <FormDialog
      title={`Attach ${name}`}
      submitLabel="Attach"
      isIncomplete={instance === ''}
      command={incus(
        'storage',
        'volume',
        'attach',
        pool,
        name,
        instance || 'INSTANCE',
        device === name ? path || false : [device, path],
        projectFlag(project),
      )}
      onSubmit={attach}
    >
      <Problem error={instances.error} />
      {instances.data !== undefined && fitting.length === 0 && (
        <Notice>
          This project has no {hasFiles ? 'instance' : 'VM'}
          {target !== undefined && ` on ${target}`}.{' '}
          <Link to={hasFiles ? '/create-instance' : '/create-instance?type=virtual-machine'}>Create one</Link> first.
        </Notice>
      )}
      <Select
        label="Instance"
        hint={target !== undefined && `The volume is on ${target}, so only its instances are listed.`}
        options={[{ value: '', label: hasFiles ? 'Choose an instance' : 'Choose a VM' }, ...fitting]}
        value={instance}
        onChange={setInstance}
      />
      <div className="field-row">
        {hasFiles && <TextField label="Path in the instance" value={typedPath} onChange={setPath} required />}
        <TextField label="Device name" value={typedDevice} onChange={setDevice} required />
      </div>
    </FormDialog>
  );
}

function Detach({ at: { pool, name }, instance }: { readonly at: VolumeName; readonly instance: InstanceName }): ReactNode {
  const detach = (): Promise<void> =>
    update<Instance>(instanceUrl(instance), (current) => {
      const kept = Object.entries(current.devices).filter(
        ([, device]) => device['type'] !== 'disk' || device['pool'] !== pool || device['source'] !== name,
      );
      if (kept.length !== Object.keys(current.devices).length - 1)
        throw new Error(`Instance "${instance.name}" has the volume from a profile, in part, or several times. Use its tab Devices`);
      return { ...current, devices: Object.fromEntries(kept) };
    });
  return (
    <ConfirmDialog
      title={`Detach ${name} from ${instance.name}`}
      submitLabel="Detach"
      loses={[`access to ${name} from ${instance.name}, even for programs that use it now`]}
      command={incus('storage', 'volume', 'detach', pool, name, instance.name, projectFlag(instance.project))}
      onSubmit={detach}
    >
      <p className="muted">The data in the volume stays.</p>
    </ConfirmDialog>
  );
}
