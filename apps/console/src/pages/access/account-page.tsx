import type { ReactNode } from 'react';
import { useSession } from '../../api/session.js';
import { Notice } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Facts } from '../../ui/values.js';
import { canHaveLogins, useIdentityName, useOwnIdentity } from './identities.js';
import { LoginsCard } from './logins-card.js';
import { PasskeysCard } from './passkeys-card.js';
import { RecoveryCard } from './recovery-card.js';
import { objectText, ROLES } from './roles.js';

const METHODS: Readonly<Record<string, string>> = {
  unix: 'A user of the server, through incus webui',
  admin: 'A user of the server, by login link or passkey',
  user: 'A person, by login link or passkey',
  tls: 'A client certificate',
  oidc: 'A user of the OIDC issuer',
  token: 'An API token',
};

export function AccountPage(): ReactNode {
  const { self, server } = useSession();
  const owner = useOwnIdentity();
  const roles = [
    ...self.roles.map((role) => ({ role: role.role, on: objectText(role), about: ROLES[role.role] })),
    ...self.projects.map((project) => ({ role: 'everything', on: `project ${project}`, about: 'The certificate is restricted to it.' })),
  ];
  return (
    <Page title="Your account" manual="access/browser-login">
      {self.notes?.map((note) => (
        <Notice key={note}>{note}</Notice>
      ))}
      <div className="columns">
        <Card title="Identity">
          <Facts
            facts={{
              Name: useIdentityName()(self.id),
              'Known as': METHODS[server.auth_user_method] ?? server.auth_user_method,
              Groups: self.groups.join(', '),
              'Groups at the issuer': self.issuer_groups?.join(', '),
            }}
          />
        </Card>
        <Card title="Roles" isFlush>
          <Table
            label="Roles"
            rows={roles}
            rowKey={(_role, index) => String(index)}
            empty={<p className="card-body muted">You have no role. Ask an administrator to add you to a group.</p>}
            columns={[
              { title: 'Role', cell: ({ role, about }) => <strong title={about}>{role}</strong> },
              { title: 'On', cell: ({ on }) => on },
            ]}
          />
        </Card>
      </div>
      {canHaveLogins(owner) ? (
        <>
          <RecoveryCard />
          <LoginsCard owner={owner} />
          <PasskeysCard owner={owner} />
        </>
      ) : (
        server.auth_user_method === 'oidc' && <p className="muted">Your logins and passkeys are managed at the OIDC issuer.</p>
      )}
    </Page>
  );
}
