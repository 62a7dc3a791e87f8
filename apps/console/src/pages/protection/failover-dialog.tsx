import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import type { ProtectionPlan, ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import { appendQuery } from '@incus/client/calls.js';
import type { InstanceName } from '../../api/instance-summaries.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, TextField } from '../../ui/fields.js';
import { Loading, Notice, Problem } from '../../ui/notice.js';
import { useSettled } from '../../ui/use-settled.js';

const NOTE_SHOWN_MS = 15_000;

interface FailoverProps extends InstanceName {
  /** The services, if `name` is that of a stack. */
  readonly instances?: readonly string[];
}

/** `incus protection enable`: the server plans and makes all that an automatic failover lacks. */
export function FailoverDialog({ name, project, instances = [name] }: FailoverProps): ReactNode {
  const [address, setAddress] = useState('');
  const [portList, setPortList] = useState('');
  const [hasBackups, setHasBackups] = useState(true);
  const ports = portList.split(/[\s,]+/).filter(Boolean);
  const post: ProtectionPost = {
    action: 'enable',
    instances,
    members: '',
    interval: '',
    address: address.trim(),
    ports,
    no_backups: !hasBackups,
  };
  const asked = useSettled(JSON.stringify(post), 400);
  const plan = useQuery({
    queryKey: ['plans', project, asked],
    queryFn: () => request<ProtectionPlan>('POST', appendQuery('/1.0/x-protection/x-plan', { project }), JSON.parse(asked)),
    gcTime: 0,
  });
  return (
    <FormDialog
      title={`Turn on failover for ${name}`}
      submitLabel="Turn on"
      isIncomplete={!plan.isSuccess || asked !== JSON.stringify(post)}
      command={incus(
        'protection',
        'enable',
        instances,
        flag('address', post.address),
        ports.map((port) => flag('port', port)),
        hasBackups ? [] : ['--no-backups'],
        projectFlag(project),
      )}
      onSubmit={async (onProgress) => {
        const url = appendQuery('/1.0/x-protection', { project });
        const { metadata } = await request<{ metadata: ApplyOutcome | null }>('POST', url, post, { onProgress });
        for (const note of metadata?.notes ?? []) notify(note, 'good', NOTE_SHOWN_MS);
      }}
    >
      <p>If its member is lost, a different member starts it.</p>
      <div className="field-row">
        <TextField
          label="Floating address"
          field="address"
          hint={`Optional: a free address on the LAN that follows ${instances[0]}.`}
          value={address}
          onChange={setAddress}
        />
        <TextField label="Ports" hint="Of that address, such as 80, 443:8443 or 53/udp." value={portList} onChange={setPortList} />
      </div>
      <Checkbox label="Also schedule backups, and make the first one" value={hasBackups} onChange={setHasBackups} />
      {plan.isPending && <Loading />}
      <Problem error={plan.error} />
      {plan.isSuccess && (
        <div className="losses harmless" role="group" aria-label="Plan">
          <p>The server will:</p>
          <ul>
            {[...plan.data.changes, 'Check that the failover would work'].map((change) => (
              <li key={change}>{change}</li>
            ))}
          </ul>
        </div>
      )}
      {plan.data?.notes.map((note) => (
        <Notice key={note}>{note}</Notice>
      ))}
    </FormDialog>
  );
}
