import { type ReactNode, useState } from 'react';
import { isKeptReady, LIFETIME_KEYS, lifetimeOf } from '@incus/api/instances/lifetime.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { request } from '../../../api/requests.js';
import { incus, projectFlag } from '../../../text/commands.js';
import { formatTime } from '../../../text/format.js';
import { Button } from '../../../ui/button.js';
import { FormDialog, openDialog } from '../../../ui/dialog.js';
import { TextField } from '../../../ui/fields.js';
import { Notice } from '../../../ui/notice.js';
import { instanceUrl } from '../power.js';
import type { TabProps } from './tab.js';

/** Says when and how an instance ends. Nothing for one that stays. */
export function LifetimeNotice({ instance, may }: TabProps): ReactNode {
  const holder = instance.config[LIFETIME_KEYS.holder] ?? '';
  if (isKeptReady(instance.config)) return <Notice>This instance is kept ready for a run, and cannot be used before it.</Notice>;
  const ofRun = holder !== '' && 'This instance is deleted when its run ends. ';
  const lifetime = lifetimeOf(instance.config);
  if (lifetime === undefined) return ofRun && <Notice tone="warning">{ofRun}</Notice>;
  const isDeleted = lifetime.action === 'delete' && !isTrue(instance.expanded_config?.['security.protection.delete']);
  const time = formatTime(lifetime.deadline);
  const action = may('instance', 'can_edit') && (
    <Button isSmall onClick={() => openDialog(<ExtendLifetime instance={instance} limit={lifetime.limit} />)}>
      Extend
    </Button>
  );
  return (
    <Notice tone="warning" action={action}>
      {ofRun}
      {lifetime.expired
        ? `This instance expired on ${time}. It cannot start until its lifetime is extended.`
        : `This instance will be ${isDeleted ? 'deleted with its data' : 'stopped'} on ${time}.`}
    </Notice>
  );
}

function ExtendLifetime({ instance, limit }: Pick<TabProps, 'instance'> & { readonly limit: string }): ReactNode {
  const [typed, setTyped] = useState('1d');
  const duration = typed.trim();
  return (
    <FormDialog
      title={`Extend the lifetime of ${instance.name}`}
      submitLabel="Extend"
      command={incus('extend', instance.name, duration, projectFlag(instance.project))}
      onSubmit={() => request('POST', instanceUrl(instance, '/x-lifetime'), { duration })}
    >
      <TextField
        label="Keep it for at least"
        hint="From now, such as 30m, 12h or 7d."
        field="duration"
        value={typed}
        onChange={setTyped}
        required
        autoFocus
      />
      {limit !== '' && <Notice>Only an administrator of the project can extend it beyond {formatTime(limit)}.</Notice>}
    </FormDialog>
  );
}
