import { Trash2 } from 'lucide-react';
import type { ReactNode } from 'react';
import type { KeptRouteLock } from '@incus/api/ingress/route-locks.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Card } from '../../ui/page.js';

const LOCKS = '/1.0/x-route-locks';

const lockText = ({ allow, users }: KeptRouteLock): string =>
  [allow && `Allows ${allow}`, users.length > 0 && `Users: ${users.join(', ')}`].filter(Boolean).join('. ');

export function KeptLocksCard({ project }: { readonly project: string }): ReactNode {
  const locks = useApi<KeptRouteLock[]>(appendQuery(LOCKS, { project }), { everyMs: 3000 }).data ?? [];
  const mayEdit = useMay()('instance', 'can_edit');
  if (locks.length === 0) return null;
  return (
    <Card title="Locks without a route">
      <p>These names have kept their passwords and allowed addresses. Their next routes get them.</p>
      {locks.map((lock) => (
        <div key={lock.name} className="row">
          <strong>{lock.name}</strong>
          <span className="muted">{lockText(lock)}</span>
          {mayEdit && (
            <Button
              isSmall
              tone="quiet"
              icon={Trash2}
              aria-label={`Remove the lock of ${lock.name}`}
              onClick={() => openDialog(<RemoveLock {...lock} />)}
            />
          )}
        </div>
      ))}
    </Card>
  );
}

const RemoveLock = ({ name, project }: KeptRouteLock): ReactNode => (
  <ConfirmDialog
    title={`Remove the lock of ${name}`}
    submitLabel="Remove"
    loses={[`the protection of ${name}, and of the routes below it`]}
    command={incus('route', 'lock', 'remove', name, projectFlag(project))}
    onSubmit={() => request('DELETE', appendQuery(LOCKS, { project, route: name }))}
  />
);
