import { type ReactNode, useState } from 'react';
import { changedKeys, setKeys } from '../../api/config-changes.js';
import { assignments } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import type { BackupOwner } from './backup-owner.js';

const SCHEDULES = [
  { value: '@hourly', label: 'Every hour' },
  { value: '@daily', label: 'Every day' },
  { value: '@weekly', label: 'Every week' },
  { value: '@monthly', label: 'Every month' },
  { value: '@never', label: 'Never' },
];
const CRON = { value: 'cron', label: 'By a cron expression' };

export const scheduleName = (schedule = '@never'): string => SCHEDULES.find(({ value }) => value === schedule)?.label ?? schedule;

export function ScheduleDialog({
  owner,
  repositories,
}: {
  readonly owner: BackupOwner;
  readonly repositories: readonly string[];
}): ReactNode {
  const { config } = owner;
  const [repository, setRepository] = useState(config['backups.repository'] || (repositories[0] ?? ''));
  const [schedule, setSchedule] = useState(config['backups.schedule'] || '@daily');
  const [isCron, setIsCron] = useState(!SCHEDULES.some(({ value }) => value === schedule));
  const [keep, setKeep] = useState(config['backups.keep'] ?? '');
  const changes = changedKeys(config, { 'backups.repository': repository, 'backups.schedule': schedule, 'backups.keep': keep });
  const choose = (value: string): void => {
    setIsCron(value === CRON.value);
    setSchedule(value === CRON.value ? '0 3 * * *' : value);
  };
  return (
    <FormDialog
      title={`Backup schedule of ${owner.name}`}
      submitLabel="Save"
      isIncomplete={Object.keys(changes).length === 0}
      command={owner.setCommand(assignments(changes))}
      onSubmit={() => setKeys(owner.url, changes)}
    >
      <Select label="Repository" value={repository} onChange={setRepository} options={[...new Set([...repositories, repository])]} />
      <Select label="Schedule" value={isCron ? CRON.value : schedule} onChange={choose} options={[...SCHEDULES, CRON]} />
      {isCron && (
        <TextField label="Cron expression" hint="In the time zone of the server." value={schedule} onChange={setSchedule} required />
      )}
      <TextField
        label="Keep"
        placeholder={owner.type === 'custom' ? 'All' : 'All, or as its profiles say'}
        hint="3,7d,4w keeps the last 3 backups, and one for each of 7 days and 4 weeks. The next prune deletes the others, also those made by hand."
        value={keep}
        onChange={setKeep}
      />
    </FormDialog>
  );
}
