import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { backupServiceOf, type Stack } from '@incus/api/server/stack.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import { useMay } from '../../api/session.js';
import { Link } from '../../ui/link.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { ownerOfInstance } from '../backups/backup-owner.js';
import { OwnerBackups } from '../backups/owner-backups.js';
import { request } from '../../api/requests.js';
import { type StackPatch } from '@incus/api/server/stack-policy.js';
import { incus, projectFlag } from '../../text/commands.js';
import type { Scheduled } from '../backups/scheduled.js';

/** Undefined if the service names its repository itself or by a profile. Those keys count for it, and the stack follows them. */
function scheduledStack({ name, project, config: keys }: Stack, { config, expanded_config: expanded }: Instance): Scheduled | undefined {
  if (config['backups.repository'] || expanded?.['backups.repository'] !== keys?.['backups.repository']) return undefined;
  const url = appendQuery(path`/1.0/x-stacks/${name}`, { project });
  return {
    type: 'stack',
    name,
    url,
    setCommand: (assignments) => incus('stack', 'set', name, assignments, projectFlag(project)),
    saveInStack: (changes) => request('PATCH', url, { config: changes } satisfies StackPatch),
  };
}

export function StackBackups({ stack }: { readonly stack: Stack }): ReactNode {
  const { name, project, services } = stack;
  const may = useMay();
  const urls = services.map(({ instance }) => appendQuery(path`/1.0/instances/${instance}`, { project }));
  const instances = useQuery({
    queryKey: ['services', ...urls],
    queryFn: ({ signal }) => Promise.all(urls.map(async (url) => (await client.get<Instance>(url, { signal })).value)),
    meta: { refresh: 'events' },
  });
  return (
    <Loaded query={instances}>
      {(loaded) => {
        const service = backupServiceOf(loaded);
        return service ? (
          <OwnerBackups owner={{ ...ownerOfInstance(service, may), stack: name, scheduled: scheduledStack(stack, service) }} />
        ) : (
          <Notice>
            {services.length === 0 ? 'The stack is down' : 'No service has backups.volumes=stack'}. To back it up, deploy it again under
            “Edit”. Its earlier backups are in their <Link to="/backups">repository</Link>.
          </Notice>
        );
      }}
    </Loaded>
  );
}
