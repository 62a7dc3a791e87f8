import { type ReactNode, useState } from 'react';
import { keepRulesOf } from '@incus/api/values/keep-policy.js';
import { changedKeys } from '../../api/config-changes.js';
import { FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { ScheduleField } from '../../ui/pickers.js';
import { isInstance, NEVER, saveSchedules, scheduleCommands, type ScheduleProps, targetsName } from './scheduled.js';
import './backups.css';

const KEPT = [
  ['last', 'Latest', ''],
  ['hourly', 'Hours', 'h'],
  ['daily', 'Days', 'd'],
  ['weekly', 'Weeks', 'w'],
  ['monthly', 'Months', 'm'],
  ['yearly', 'Years', 'y'],
] as const;

const VOLUMES = [
  { value: 'attached', label: 'All attached volumes' },
  { value: 'stack', label: 'All volumes of its stack' },
  { value: 'dependent', label: 'Only its dependent volumes' },
];

/** `3,7d` as `3 latest, 7 daily`. */
export const keepName = (value = ''): string =>
  keepRulesOf(value)
    .map(({ unit, count }) => `${count} ${unit === 'last' ? 'latest' : unit}`)
    .join(', ') || 'All';

/** The value of `backups.keep`, as a number for each unit. */
function KeepFields({
  value,
  onChange,
  hint,
}: {
  readonly value: string;
  readonly onChange: (value: string) => void;
  readonly hint: string;
}): ReactNode {
  const rules = keepRulesOf(value);
  const countOf = (wanted: string): string => String(rules.find(({ unit }) => unit === wanted)?.count ?? '');
  const change = (changed: string, text: string): void => {
    const counts = KEPT.map(([unit, , letter]) => [unit === changed ? text.replace(/\D/g, '').replace(/^0+/, '') : countOf(unit), letter]);
    onChange(counts.flatMap(([count, letter]) => (count === '' ? [] : `${count}${letter}`)).join());
  };
  return (
    <fieldset className="field">
      <legend>Keep</legend>
      <div className="keep-fields">
        {KEPT.map(([unit, label]) => (
          <TextField
            key={unit}
            label={label}
            inputMode="numeric"
            maxLength={6}
            value={countOf(unit)}
            onChange={(text) => change(unit, text)}
          />
        ))}
      </div>
      <p className="hint">
        7 days keeps the last backup of each of 7 days. The next prune deletes the others, also those made by hand. {hint}
      </p>
    </fieldset>
  );
}

export function ScheduleDialog({ targets, config, repositories }: ScheduleProps & { readonly repositories: readonly string[] }): ReactNode {
  const isBulk = targets.length > 1;
  const hasInstances = targets.some(isInstance);
  const [repository, setRepository] = useState(config['backups.repository'] || (repositories[0] ?? ''));
  const [schedule, setSchedule] = useState(config['backups.schedule'] || '@daily');
  const [keep, setKeep] = useState(config['backups.keep'] ?? '');
  const [volumes, setVolumes] = useState(config['backups.volumes'] ?? '');
  const [drill, setDrill] = useState(config['backups.drill.schedule'] ?? '');
  const isStack = targets.some(({ saveInStack }) => saveInStack !== undefined);
  const changes = changedKeys(config, {
    ...{ 'backups.repository': repository, 'backups.schedule': schedule || NEVER, 'backups.keep': keep },
    ...{ 'backups.volumes': volumes, 'backups.drill.schedule': drill || (config['backups.drill.schedule'] ? NEVER : '') },
  });
  const unsetKeep = hasInstances ? 'Without a number, all stay, or as its profiles say.' : 'Without a number, all stay.';
  return (
    <FormDialog
      title={`Backup schedule of ${targetsName(targets)}`}
      submitLabel="Save"
      isIncomplete={Object.keys(changes).length === 0}
      command={scheduleCommands(targets, changes)}
      onSubmit={() => saveSchedules(targets, changes)}
    >
      {isBulk && <p className="muted">Replaces the repository and the schedule of {targets.map(({ name }) => name).join(', ')}.</p>}
      <div className="field-row">
        <Select label="Repository" value={repository} onChange={setRepository} options={[...new Set([...repositories, repository])]} />
        <ScheduleField label="Schedule" value={schedule} onChange={setSchedule} />
      </div>
      <KeepFields value={keep} onChange={setKeep} hint={isBulk ? 'Without a number, each keeps its own rule.' : unsetKeep} />
      {hasInstances && (
        <>
          {!isStack && (
            <Select
              label="Back up with the instance"
              value={isBulk ? volumes : volumes || 'attached'}
              onChange={setVolumes}
              options={isBulk ? [{ value: '', label: 'Unchanged' }, ...VOLUMES] : VOLUMES}
            />
          )}
          <ScheduleField
            label="Recovery drill"
            hint="Proves that the latest backup restores and boots."
            unset={isBulk ? 'Unchanged' : undefined}
            value={drill}
            onChange={setDrill}
          />
        </>
      )}
    </FormDialog>
  );
}
