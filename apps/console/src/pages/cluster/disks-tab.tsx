import { HardDrive, RefreshCw } from 'lucide-react';
import type { ReactNode } from 'react';
import type { DiskSmart, HostDisk } from '@incus/api/host/host.js';
import { useApi } from '../../api/queries.js';
import { formatBytes, sentenceOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { EntityLink } from '../../ui/link.js';
import { Empty, Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge, None } from '../../ui/values.js';
import { usersOf } from '../objects/users.js';
import { CreatePool } from '../storage/create-pool.js';
import { disksUrl, type MemberDisk } from '../storage/disks.js';
import { takesDisk, useUsableDrivers } from '../storage/pool-form.js';
import { type Host, hostUrl, targetOf } from './hosts.js';
import { SmartDialog, SmartVerdict } from './smart-dialog.js';

const TRANSPORTS: Readonly<Record<string, string>> = { nvme: 'NVMe', iscsi: 'iSCSI' };

const kindOf = ({ transport, rotational }: HostDisk): string =>
  transport === '' ? '' : `${TRANSPORTS[transport] ?? transport.toUpperCase()} ${rotational ? 'HDD' : 'SSD'}`;

export function DisksTab({ host }: { readonly host: Host }): ReactNode {
  const member = targetOf(host) ?? '';
  const disks = useApi<HostDisk[]>(disksUrl(member), { refresh: 'actions' });
  const smart = useApi<DiskSmart[]>(hostUrl(host, '/1.0/x-host/smart'), { refresh: 'actions' });
  const smartOf = (disk: HostDisk): DiskSmart | undefined => smart.data?.find(({ name }) => name === disk.name);
  const failures = new Set(smart.data?.filter(({ status }) => status === 'unknown').map(({ message }) => message));
  const refresh = (
    <Button
      isSmall
      icon={RefreshCw}
      isBusy={disks.isFetching || smart.isFetching}
      onClick={() => void Promise.all([disks.refetch(), smart.refetch()])}
    >
      Read again
    </Button>
  );
  return (
    <>
      <Problem error={disks.error ? undefined : smart.error} />
      {[...failures].map((message) => (
        <Notice key={message} tone="warning">
          {message}
        </Notice>
      ))}
      <Loaded query={disks}>
        {(rows) => (
          <Card title="Disks" actions={refresh} isFlush>
            <Table
              label="Disks"
              rows={rows}
              rowKey={({ name }) => name}
              empty={
                <Empty icon={HardDrive} title="No disks">
                  The daemon sees no disks, as in a container.
                </Empty>
              }
              columns={[
                {
                  title: 'Disk',
                  sortBy: ({ name }) => name,
                  cell: (disk) => (
                    <>
                      <strong>{disk.name}</strong>
                      <div className="hint">{[disk.model, disk.serial].filter(Boolean).join(' · ')}</div>
                    </>
                  ),
                },
                { title: 'Type', isMinor: true, cell: (disk) => kindOf(disk) || <None /> },
                { title: 'Size', isNumber: true, isMinor: true, sortBy: ({ size }) => size, cell: ({ size }) => formatBytes(size) },
                { title: 'Used by', cell: (disk) => <Usage member={member} disk={disk} /> },
                { title: 'SMART', cell: (disk) => <Health disk={disk} smart={smartOf(disk)} /> },
              ]}
            />
          </Card>
        )}
      </Loaded>
    </>
  );
}

function Usage({ member, disk }: MemberDisk): ReactNode {
  const { empty, used_by, contents } = disk;
  const canCreatePool = useUsableDrivers().some(({ sources }) => sources.some(takesDisk));
  if (empty)
    return (
      <div className="row">
        <Badge tone="info">Empty</Badge>
        {canCreatePool && (
          <Button isSmall onClick={() => openDialog(<CreatePool disk={{ member, disk }} />)}>
            Create pool
          </Button>
        )}
      </div>
    );
  return (
    <>
      {usersOf(used_by).map(({ url, kind }) => (
        <div key={url}>
          {sentenceOf(kind)} <EntityLink url={url} />
        </div>
      ))}
      <div className={used_by.length > 0 ? 'hint' : undefined}>{contents.join(' · ')}</div>
    </>
  );
}

function Health({ disk, smart }: { readonly disk: HostDisk; readonly smart: DiskSmart | undefined }): ReactNode {
  if (smart === undefined) return <None />;
  const { temperature_celsius: celsius, wear_percent: wear } = smart;
  return (
    <>
      <button
        type="button"
        className="smart-verdict"
        title={`SMART of ${disk.name}`}
        onClick={() => openDialog(<SmartDialog disk={disk} smart={smart} />)}
      >
        <SmartVerdict smart={smart} />
      </button>
      <div className="hint">{[celsius !== null && `${celsius} °C`, wear !== null && `${wear} % worn`].filter(Boolean).join(' · ')}</div>
    </>
  );
}
