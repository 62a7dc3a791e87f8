import { type ReactNode, useState } from 'react';
import { WITNESS_ROLE } from '@incus/api/cluster/witness.js';
import { RETIRE_MEMBER_URL, type RetireMemberPost } from '@incus/api/server/task.js';
import { useNavigate } from '../../api/location.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { useMembers, useSession } from '../../api/session.js';
import { flag, incus } from '../../text/commands.js';
import { Select } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { TaskDialog } from '../objects/task-dialog.js';
import { memberUrl } from './hosts.js';

/** `incus cluster retire`. */
export function Retire({ name }: { readonly name: string }): ReactNode {
  const navigate = useNavigate();
  const servesThisPage = useSession().server.environment.server_name === name;
  const heirs = useMembers().filter((one) => one.server_name !== name && one.status === 'Online' && !one.roles?.includes(WITNESS_ROLE));
  const [successor, setSuccessor] = useState('');
  return (
    <TaskDialog
      title={`Retire ${name}`}
      submitLabel="Retire"
      isDanger
      typed={name}
      command={incus('cluster', 'retire', name, flag('successor', successor))}
      url={RETIRE_MEMBER_URL}
      target={name}
      body={{ successor } satisfies RetireMemberPost}
      lastStep={`Remove member "${name}" from the cluster`}
      onDone={async () => {
        await request('DELETE', memberUrl(name));
        notify(`${name} has retired. It is an empty single server now.`, 'good');
        navigate('/cluster');
      }}
    >
      <p>Everything on {name} moves to other servers, and it leaves the cluster. Keep this page open until the end.</p>
      {servesThisPage && <Notice tone="warning">{name} serves this page. Log in at a different member afterwards.</Notice>}
      {heirs.length > 1 && (
        <Select
          label="Successor"
          hint="It is preferred for replicas, unattached volumes, groups and roles."
          options={[{ value: '', label: 'The server with the fewest instances' }, ...heirs.map((one) => one.server_name)]}
          value={successor}
          onChange={setSuccessor}
        />
      )}
    </TaskDialog>
  );
}
