import type { ReactNode } from 'react';
import type { DiskSmart, HostDisk, SmartStatus } from '@incus/api/host/host.js';
import { countOf, formatDuration, sentenceOf } from '../../text/format.js';
import { Dialog } from '../../ui/dialog.js';
import { Notice } from '../../ui/notice.js';
import { Table } from '../../ui/table.js';
import { Badge, Facts, Status, type Tone } from '../../ui/values.js';
import { diskLabel } from '../storage/disks.js';

const VERDICTS: Readonly<Record<SmartStatus, readonly [text: string, tone: Tone]>> = {
  passed: ['Passed', 'good'],
  warning: ['Has errors', 'warning'],
  failed: ['Failing', 'bad'],
  asleep: ['Asleep', 'neutral'],
  unsupported: ['No SMART', 'neutral'],
  unknown: ['Unknown', 'neutral'],
};

export const SmartVerdict = ({ smart: { status } }: { readonly smart: DiskSmart }): ReactNode => (
  <Status status={VERDICTS[status][0]} tone={VERDICTS[status][1]} />
);

export function SmartDialog({ disk, smart }: { readonly disk: HostDisk; readonly smart: DiskSmart }): ReactNode {
  const { status, message, attributes, temperature_celsius: celsius, power_on_hours: hours, wear_percent: wear } = smart;
  const isAta = attributes.some(({ value }) => value !== null);
  return (
    <Dialog title={`SMART of ${disk.name}`} isWide>
      {status === 'failed' && <Notice tone="bad">The disk expects to fail. Back up its data, and replace it. {message}</Notice>}
      {status === 'warning' && (
        <Notice tone="warning">The disk reports errors: {message}. Check your backups, and plan to replace it.</Notice>
      )}
      {status !== 'failed' && status !== 'warning' && message !== '' && <Notice>{message}</Notice>}
      <Facts
        facts={{
          Disk: diskLabel(disk),
          Status: <SmartVerdict smart={smart} />,
          Temperature: celsius !== null && `${celsius} °C`,
          'Powered on': hours !== null && `${countOf(hours, 'hour')}${hours < 48 ? '' : ` (${formatDuration(hours * 3600)})`}`,
          Wear: wear !== null && `${wear} % of its rated endurance`,
        }}
      />
      <div className="smart-attributes">
        <Table
          label="Attributes"
          rows={attributes}
          rowKey={({ name }, index) => `${index} ${name}`}
          empty={null}
          columns={[
            {
              title: 'Attribute',
              cell: ({ name, failing }) => (
                <>
                  {sentenceOf(name)} {failing && <Badge tone="bad">Bad</Badge>}
                </>
              ),
            },
            { title: isAta ? 'Raw value' : 'Value', isNumber: true, cell: ({ raw }) => raw },
            isAta && { title: 'Normalized', isNumber: true, isMinor: true, cell: ({ value }) => value },
            isAta && { title: 'Threshold', isNumber: true, isMinor: true, cell: ({ threshold }) => threshold },
          ]}
        />
      </div>
    </Dialog>
  );
}
