import { Cpu, Pencil, Plus, Trash2 } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { update } from '../api/requests.js';
import { assignments, incus, type Word } from '../text/commands.js';
import { Button } from '../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/fields.js';
import { Menu } from '../ui/menu.js';
import { Empty } from '../ui/notice.js';
import { Card } from '../ui/page.js';
import { Table } from '../ui/table.js';
import { Badge } from '../ui/values.js';
import { ConfigForm } from './config-form.js';
import { DEVICE_KINDS, groupOf } from './device-kinds.js';
import { isSame } from './merge.js';

/** An instance or a profile. */
export interface DeviceOwner {
  readonly url: string;
  readonly devices: DevicesMap;
  /** With those of its profiles. */
  readonly expandedDevices?: DevicesMap | undefined;
  /** Undefined for a profile. */
  readonly instanceType?: string | undefined;
  /** The arguments of `incus` before the device's name: `(verb) => ['profile', 'device', verb, name, projectFlag(project)]`. */
  readonly command: (verb: 'add' | 'set' | 'remove') => readonly Word[];
}

const own = (devices: DevicesMap, name: string): ConfigMap | undefined => (Object.hasOwn(devices, name) ? devices[name] : undefined);

export function DevicesCard({ owner, isReadOnly }: { readonly owner: DeviceOwner; readonly isReadOnly: boolean }): ReactNode {
  const rows = Object.entries(owner.expandedDevices ?? owner.devices).map(([name, device]) => ({
    name,
    device,
    isOwn: own(owner.devices, name) !== undefined,
  }));
  const add = !isReadOnly && (
    <Button icon={Plus} isSmall onClick={() => openDialog(<DeviceDialog owner={owner} />)}>
      Add device
    </Button>
  );
  return (
    <Card title="Devices" actions={add} isFlush>
      <Table
        label="Devices"
        rows={rows}
        rowKey={({ name }) => name}
        empty={
          <Empty icon={Cpu} title="No devices">
            Disks, NICs and passthrough devices appear here.
          </Empty>
        }
        columns={[
          {
            title: 'Name',
            sortBy: ({ name }) => name,
            cell: ({ name, isOwn }) => (
              <span className="row">
                <strong>{name}</strong>
                {!isOwn && <Badge tone="info">from a profile</Badge>}
              </span>
            ),
          },
          { title: 'Type', sortBy: ({ device }) => device['type'] ?? '', cell: ({ device }) => device['type'] },
          {
            title: 'Options',
            cell: ({ device: { type: _type, ...options } }) => (
              <span className="chips">
                {assignments(options).map((option) => (
                  <code key={option}>{option}</code>
                ))}
              </span>
            ),
          },
          !isReadOnly && {
            title: 'Actions',
            cell: ({ name, device, isOwn }) => (
              <Menu
                label={`Actions for ${name}`}
                entries={[
                  {
                    label: isOwn ? 'Edit' : 'Override',
                    icon: Pencil,
                    onAction: () => openDialog(<DeviceDialog owner={owner} name={name} device={device} />),
                  },
                  isOwn && {
                    label: 'Remove',
                    icon: Trash2,
                    isDanger: true,
                    onAction: () => openDialog(<RemoveDevice owner={owner} name={name} />),
                  },
                ]}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}

/** Writes one device, and refuses if that device is no longer as the user saw it. @param device Undefined removes it. */
function saveDevice(owner: DeviceOwner, name: string, seen: ConfigMap | undefined, device: ConfigMap | undefined): Promise<void> {
  return update<{ devices: DevicesMap }>(owner.url, (current) => {
    if (!isSame(own(current.devices, name), seen))
      throw new Error(
        seen === undefined
          ? `A device "${name}" already exists`
          : `Somebody else changed the device "${name}". Close this dialog and start again`,
      );
    return { ...current, devices: { ...current.devices, [name]: device } };
  });
}

function DeviceDialog({
  owner,
  ...existing
}: {
  readonly owner: DeviceOwner;
  readonly name?: string;
  readonly device?: ConfigMap;
}): ReactNode {
  const kinds = DEVICE_KINDS.filter(({ onlyFor }) => onlyFor === undefined || (owner.instanceType ?? onlyFor) === onlyFor);
  const [name, setName] = useState(existing.name ?? '');
  const [device, setDevice] = useState(existing.device ?? { type: 'disk' });
  const { type = '', ...options } = device;
  const kind = kinds.find(({ initial }) => initial['type'] === type);
  const seen = existing.name === undefined ? undefined : own(owner.devices, existing.name);
  const unset = Object.fromEntries(Object.keys(seen ?? {}).flatMap((key) => (key in device ? [] : [[key, '']])));
  const command =
    seen === undefined
      ? incus(...owner.command('add'), name || 'NAME', type, assignments(options))
      : incus(...owner.command('set'), name, assignments({ ...options, ...unset }));
  const verb = existing.name === undefined ? 'Add' : seen === undefined ? 'Override' : 'Edit';
  return (
    <FormDialog
      title={`${verb} ${existing.name ?? 'a device'}`}
      isWide
      submitLabel={verb === 'Edit' ? 'Save' : verb}
      command={command}
      onSubmit={() => saveDevice(owner, name.trim(), seen, device)}
    >
      {existing.name === undefined && (
        <div className="field-row">
          <TextField label="Name" value={name} onChange={setName} required autoFocus />
          <Select
            label="Type"
            value={kind?.group ?? ''}
            options={kinds.map(({ group, label }) => ({ value: group, label }))}
            onChange={(group) => setDevice(kinds.find((other) => other.group === group)?.initial ?? device)}
          />
        </div>
      )}
      <ConfigForm
        key={type}
        source={{ entity: 'devices', group: groupOf(device), instanceType: owner.instanceType }}
        featured={kind?.featured}
        value={options}
        onChange={(changed) => setDevice({ ...changed, type })}
      />
    </FormDialog>
  );
}

function RemoveDevice({ owner, name }: { readonly owner: DeviceOwner; readonly name: string }): ReactNode {
  const seen = own(owner.devices, name);
  return (
    <ConfirmDialog
      title={`Remove ${name}`}
      submitLabel="Remove"
      loses={[`the ${seen?.['type'] ?? ''} device ${name} and its options`]}
      command={incus(...owner.command('remove'), name)}
      onSubmit={() => saveDevice(owner, name, seen, undefined)}
    >
      {seen?.['source'] !== undefined && <p className="muted">The data in {seen['source']} stays.</p>}
    </ConfirmDialog>
  );
}
