import { type ReactNode, useState } from 'react';
import { isTrue } from '@incus/api/values/go-text.js';
import { changedKeys } from '../../api/config-changes.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, Select } from '../../ui/fields.js';
import { ScheduleField } from '../../ui/pickers.js';
import { isInstance, NEVER, saveSchedules, scheduleCommands, type ScheduleProps, targetsName } from './scheduled.js';

const EXPIRIES: Readonly<Record<string, string>> = {
  '1d': 'a day',
  '3d': '3 days',
  '7d': 'a week',
  '14d': '2 weeks',
  '1m': 'a month',
  '3m': '3 months',
  '1y': 'a year',
};

export const expiryName = (expiry: string): string => EXPIRIES[expiry] ?? expiry;

export function SnapshotSchedule({ targets, config }: ScheduleProps): ReactNode {
  const isBulk = targets.length > 1;
  const { 'snapshots.expiry': former = '', 'snapshots.schedule.stopped': formerStopped = '' } = config;
  const [schedule, setSchedule] = useState(config['snapshots.schedule'] || '@daily');
  const [expiry, setExpiry] = useState(former);
  const [stopped, setStopped] = useState(isTrue(formerStopped));
  const changes = changedKeys(config, {
    ...{ 'snapshots.schedule': schedule || NEVER, 'snapshots.expiry': expiry },
    'snapshots.schedule.stopped': stopped === isTrue(formerStopped) ? formerStopped : String(stopped),
  });
  const expiries = [...new Set([...Object.keys(EXPIRIES), former])].filter(Boolean);
  return (
    <FormDialog
      title={`Snapshot schedule of ${targetsName(targets)}`}
      submitLabel="Save"
      isIncomplete={Object.keys(changes).length === 0}
      command={scheduleCommands(targets, changes)}
      onSubmit={() => saveSchedules(targets, changes)}
    >
      {isBulk && <p className="muted">Replaces the snapshot schedule of {targets.map(({ name }) => name).join(', ')}.</p>}
      <ScheduleField label="Schedule" value={schedule} onChange={setSchedule} />
      <Select
        label="Delete each snapshot"
        hint="This applies to new snapshots, also to those that you take by hand without a date of their own."
        value={expiry}
        onChange={setExpiry}
        options={[
          { value: '', label: isBulk ? 'Unchanged' : targets.some(isInstance) ? 'Never, or as its profiles say' : 'Never' },
          ...expiries.map((value) => ({ value, label: `After ${expiryName(value)}` })),
        ]}
      />
      {targets.some(isInstance) && <Checkbox label="Also while the instance is stopped" value={stopped} onChange={setStopped} />}
    </FormDialog>
  );
}
