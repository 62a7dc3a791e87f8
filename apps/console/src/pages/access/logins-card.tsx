import { Link2, MonitorSmartphone } from 'lucide-react';
import type { ReactNode } from 'react';
import type { AuthLogin } from '@incus/api/access/auth-login.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { sentenceOf } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge, Time } from '../../ui/values.js';
import { useIdentityName } from './identities.js';
import { CreateOwnLink, LoginLinkButton } from './login-link.js';

/** The first match counts: most browsers also name the others. */
const BROWSERS = { Edg: 'Edge', Firefox: 'Firefox', Chrome: 'Chrome', Safari: 'Safari' };
const SYSTEMS = { Android: 'Android', iPhone: 'iPhone', iPad: 'iPad', Windows: 'Windows', Mac: 'macOS', Linux: 'Linux' };

function browserOf({ user_agent: agent }: AuthLogin): string {
  const named = [BROWSERS, SYSTEMS].flatMap((names) => Object.entries(names).find(([mark]) => agent.includes(mark))?.[1] ?? []);
  return named.join(' on ') || agent.slice(0, 40) || 'Unknown browser';
}

/** @param owner Only the logins of this identity, which is the user's own. */
export function LoginsCard({ owner }: { readonly owner?: string }): ReactNode {
  const logins = useApi<AuthLogin[]>('/1.0/x-auth/logins', { everyMs: 60_000 });
  const nameOf = useIdentityName();
  const create =
    owner === undefined ? (
      <LoginLinkButton />
    ) : (
      <Button icon={Link2} isSmall onClick={() => openDialog(<CreateOwnLink />)}>
        Log in another browser
      </Button>
    );
  const revoke = (login: AuthLogin): void =>
    openDialog(
      <ConfirmDialog
        title="Revoke the login"
        submitLabel="Revoke"
        loses={[
          login.current ? 'your login in this browser' : `the login of ${nameOf(login.identity)} in ${browserOf(login)}`,
          'its open terminals and downloads',
        ]}
        command={incus('auth', 'login', 'revoke', login.id)}
        onSubmit={() => request('DELETE', path`/1.0/x-auth/logins/${login.id}`)}
      >
        <p className="muted">Passkeys stay valid until you delete them.</p>
      </ConfirmDialog>,
    );
  return (
    <Card title="Logins" actions={create} isFlush>
      <Loaded query={logins}>
        {(all) => (
          <Table
            label="Logins"
            rows={all
              .filter(({ identity }) => identity === (owner ?? identity))
              .toSorted((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at))}
            rowKey={({ id }) => id}
            empty={
              <Empty icon={MonitorSmartphone} title="No logins">
                Browsers that log in by link or passkey are listed here.
              </Empty>
            }
            columns={[
              owner === undefined && { title: 'Identity', cell: ({ identity }) => <strong>{nameOf(identity)}</strong> },
              {
                title: 'Browser',
                cell: (login) => (
                  <span className="row" title={login.user_agent}>
                    {browserOf(login)}
                    {login.current && <Badge tone="info">This browser</Badge>}
                  </span>
                ),
              },
              { title: 'Address', isMinor: true, cell: ({ address }) => address },
              { title: 'By', isMinor: true, cell: ({ method }) => sentenceOf(method.replace('-', ' ')) },
              { title: 'Began', isMinor: true, cell: ({ created_at }) => <Time value={created_at} /> },
              { title: 'Expires', isMinor: true, cell: ({ expires_at }) => <Time value={expires_at} /> },
              {
                title: 'Actions',
                cell: (login) => (
                  <Button isSmall onClick={() => revoke(login)}>
                    Revoke
                  </Button>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
