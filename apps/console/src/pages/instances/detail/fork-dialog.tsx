import { type ReactNode, useState } from 'react';
import { FORKS_MAX } from '@incus/api/instances/instance-fork.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import { useNavigate } from '../../../api/location.js';
import { type Progress, request } from '../../../api/requests.js';
import { assignments, flag, incus, projectFlag, withoutEmpty } from '../../../text/commands.js';
import { FormDialog } from '../../../ui/dialog.js';
import { Checkbox, Checkboxes, TextField } from '../../../ui/fields.js';
import { QuotasLeft } from '../../../ui/quotas-left.js';
import { instanceUrl } from '../power.js';
import type { TabProps } from './tab.js';
import { uncopiedDisks } from '@incus/api/server/stack.js';

export function ForkInstance({ instance }: Pick<TabProps, 'instance'>): ReactNode {
  const navigate = useNavigate();
  const [count, setCount] = useState('1');
  const [lifetime, setLifetime] = useState('');
  const [start, setStart] = useState(true);
  const [shared, setShared] = useState<readonly string[]>([]);
  const all = instance.expanded_devices ?? {};
  const uncopied = uncopiedDisks(all);
  const devices = Object.fromEntries(uncopied.map((name) => [name, shared.includes(name) ? all[name] : { type: 'none' }]));
  const config = withoutEmpty({ [LIFETIME_KEYS.duration]: lifetime.trim() });
  const fork = async (onProgress: Progress): Promise<void> => {
    await request('POST', instanceUrl(instance, '/x-forks'), { count: Number(count), config, devices, start }, { onProgress });
    navigate('/instances');
  };
  const keys = assignments(config).flatMap((key) => ['--config', key]);
  const disks = uncopied.flatMap((name) => [shared.includes(name) ? '--share' : '--without', name]);
  return (
    <FormDialog
      title={`Fork ${instance.name}`}
      submitLabel="Fork"
      command={incus('fork', instance.name, flag('count', count), keys, disks, !start && '--no-start', projectFlag(instance.project))}
      onSubmit={fork}
    >
      <p>Each fork gets the files and volumes as they are now, and its own address. It gets no memory, processes or published ports.</p>
      <TextField
        label="Number of forks"
        field="count"
        type="number"
        min={1}
        max={FORKS_MAX}
        value={count}
        onChange={setCount}
        required
        autoFocus
      />
      <TextField
        label="Lifetime"
        field={`config.${LIFETIME_KEYS.duration}`}
        hint="Such as 30m or 2h. If empty, that of the parent or the project applies, counted from now."
        value={lifetime}
        onChange={setLifetime}
      />
      {uncopied.length > 0 && (
        <Checkboxes
          label="Share with the parent"
          hint="These disks cannot be copied. The forks write to the parent's data on those that you tick, and lack the others."
          options={uncopied}
          value={shared}
          onChange={setShared}
        />
      )}
      <Checkbox label="Start the forks" value={start} onChange={setStart} />
      <QuotasLeft resources={['instances', `${instance.type}s`, 'cpu', 'memory', 'processes', 'disk']} />
    </FormDialog>
  );
}
