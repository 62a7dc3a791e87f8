import { LifeBuoy } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Protection } from '@incus/api/cluster/protection.js';
import type { Stack } from '@incus/api/server/stack.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay } from '../../api/session.js';
import { withLocalTimes } from '../../text/messages.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Link } from '../../ui/link.js';
import { Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Time } from '../../ui/values.js';
import { FailoverDialog } from '../protection/failover-dialog.js';

/** What becomes of the stack if its member is lost. Its weakest service counts. */
export function StackFailover({ stack: { name, project, services } }: { readonly stack: Stack }): ReactNode {
  const { data = [], error } = useApi<Protection[]>(appendQuery('/1.0/x-protection', { project }), { refresh: 'actions', everyMs: 15_000 });
  const mayEdit = useMay()('instance', 'can_edit');
  // A floating address leads to the first one.
  const instances = services.toSorted((a, b) => b.ports.length - a.ports.length).map(({ instance }) => instance);
  const rows = data.filter((one) => one.type === 'instance' && instances.includes(one.name));
  const weakest = rows.find(({ failover }) => failover.status !== 'automatic') ?? rows[0];
  if (weakest === undefined) return <Problem error={error} />;
  const { status, member, reason, proven_at: failedOverAt } = weakest.failover;
  const left = rows.some(({ failover }) => failover.status === 'automatic') ? 'a part of the stack' : 'the stack';
  const lacksSetup = rows.some(({ failover: { x_code: gap } }) => gap === 'not-replicated' || gap === 'healing-off');
  const turnOn = mayEdit && lacksSetup && (
    <Button isSmall icon={LifeBuoy} onClick={() => openDialog(<FailoverDialog name={name} project={project} instances={instances} />)}>
      Turn on failover
    </Button>
  );
  return (
    <Card title="Failover" actions={turnOn}>
      {failedOverAt !== null && (
        <p>
          It failed over <Time value={failedOverAt} />. <Link to={path`/instances/${weakest.name}/replication`}>What was lost</Link>
        </p>
      )}
      <p>
        If {weakest.location} is lost,{' '}
        {status === 'automatic' ? `${member || 'a different member'} starts the stack` : `${left} stays down`}.
      </p>
      {reason !== '' && (
        <p className="muted">
          {weakest.name}: {withLocalTimes(reason)}
        </p>
      )}
    </Card>
  );
}
