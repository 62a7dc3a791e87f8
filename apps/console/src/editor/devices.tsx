import { Pencil, Plug, Plus, Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import { Button } from '../ui/button.js';
import { openDialog } from '../ui/dialog.js';
import { Menu } from '../ui/menu.js';
import { Card } from '../ui/page.js';
import { Table } from '../ui/table.js';
import { DeviceDetails, type ShownDevice } from './hardware/device-details.js';
import { DeviceDialog, RemoveDevice } from './hardware/device-dialog.js';
import { DEVICE_KINDS, type KindName, kindOf, type Section, useKinds } from './hardware/device-kinds.js';
import { type DeviceOwner, devicesOf, own } from './hardware/device-owner.js';
import { useReachableVolumes } from './hardware/disk-fields.js';
import { SELECTORS, useResources } from './hardware/host-devices.js';

const SECTIONS: Readonly<
  Record<Section, { readonly title: string; readonly none: string; readonly buttons: Partial<Record<KindName, string>> }>
> = {
  disks: { title: 'Disks', none: 'No disks.', buttons: { root: 'Add root disk', cd: 'Add CD drive', disk: 'Add disk' } },
  network: { title: 'NICs and ports', none: 'No NICs and no published ports.', buttons: { proxy: 'Publish port', nic: 'Add NIC' } },
  other: { title: 'Other devices', none: 'No USB devices, GPUs, PCI devices or TPM.', buttons: { usb: 'Add device' } },
};

/** The devices of an instance or a profile, in three cards. */
export function DevicesCard({ owner, isReadOnly }: { readonly owner: DeviceOwner; readonly isReadOnly: boolean }): ReactNode {
  const devices = Object.entries(devicesOf(owner));
  const pools = new Set(devices.flatMap(([, { pool, source }]) => (pool && source ? pool : [])));
  const { volumes } = useReachableVolumes(owner, [...pools]);
  const resources = useResources(
    owner.instance?.member,
    devices.some(([, { type = '' }]) => Object.hasOwn(SELECTORS, type)),
  ).query.data;
  const rows = devices.map(([name, device]): ShownDevice => {
    const volume = volumes.find((one) => one.pool === device['pool'] && one.name === device['source']?.split('/')[0]);
    return { name, device, volume, kind: kindOf(device, volume?.content_type === 'iso') };
  });
  const kinds = useKinds(owner);
  const buttonsOf = (buttons: Partial<Record<KindName, string>>): ReactNode =>
    (Object.keys(buttons) as KindName[])
      .filter((kind) => !isReadOnly && kinds.includes(kind))
      .map((kind) => (
        <Button key={kind} icon={Plus} isSmall onClick={() => openDialog(<DeviceDialog owner={owner} kind={kind} />)}>
          {buttons[kind]}
        </Button>
      ));
  return (
    <div className="stack devices">
      {Object.entries(SECTIONS).map(([section, { title, none, buttons }]) => (
        <Card key={section} title={title} actions={buttonsOf(buttons)} isFlush>
          <Table
            label={title}
            rows={rows
              .filter(({ kind }) => (kind ? DEVICE_KINDS[kind].section : 'other') === section)
              .toSorted((a, b) => Number(b.kind === 'root') - Number(a.kind === 'root'))}
            rowKey={({ name }) => name}
            empty={<p className="card-body muted">{none}</p>}
            columns={[
              { title: 'Device', cell: (shown) => <NameCell shown={shown} isOwn={own(owner.devices, shown.name) !== undefined} /> },
              { title: 'Details', cell: (shown) => <DeviceDetails shown={shown} resources={resources} /> },
              !isReadOnly && { title: 'Actions', cell: (shown) => <RowMenu owner={owner} shown={shown} /> },
            ]}
          />
        </Card>
      ))}
    </div>
  );
}

function NameCell({ shown: { name, device, kind }, isOwn }: { readonly shown: ShownDevice; readonly isOwn: boolean }): ReactNode {
  const { icon: Icon, label } = kind ? DEVICE_KINDS[kind] : { icon: Plug, label: device['type'] };
  return (
    <div className="device-name">
      <Icon aria-hidden />
      <div>
        <strong>{name}</strong>
        <div className="hint">
          {label}
          {!isOwn && ', from a profile'}
        </div>
      </div>
    </div>
  );
}

function RowMenu({ owner, shown: { name, device, kind } }: { readonly owner: DeviceOwner; readonly shown: ShownDevice }): ReactNode {
  return (
    <Menu
      label={`Actions for ${name}`}
      entries={[
        { label: 'Edit', icon: Pencil, onAction: () => openDialog(<DeviceDialog owner={owner} kind={kind} existing={{ name, device }} />) },
        own(owner.devices, name) && {
          label: 'Remove',
          icon: Trash2,
          isDanger: true,
          onAction: () => openDialog(<RemoveDevice owner={owner} name={name} />),
        },
      ]}
    />
  );
}
