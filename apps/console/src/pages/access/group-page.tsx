import { KeyRound, Link2, Pencil, Plus, Text, Trash2, UserRound, X } from 'lucide-react';
import type { ReactNode } from 'react';
import type { AuthGroup } from '@incus/api/access/auth-group.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { openDialog, RenameDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { AddGroupMember, AddRole, DeleteGroup, DescribeGroup, RemoveGroupMember, RemoveRole } from './group-dialogs.js';
import { groupPage, groupUrl, KINDS, useIdentityName } from './identities.js';
import { CreateLoginLink } from './login-link.js';
import { objectText, roleText } from './roles.js';

export function GroupPage(): ReactNode {
  const { name } = usePathParameters('name');
  const query = useApi<AuthGroup>(groupUrl(name));
  return (
    <Page
      title={name}
      parent={{ title: 'Groups', to: '/access' }}
      description={query.data?.description}
      manual="access/identity#roles"
      actions={query.data && <Actions group={query.data} />}
    >
      <Loaded query={query}>
        {(group) => (
          <div className="columns">
            <Members group={group} />
            <Roles group={group} />
          </div>
        )}
      </Loaded>
    </Page>
  );
}

function Actions({ group }: { readonly group: AuthGroup }): ReactNode {
  const navigate = useNavigate();
  const rename = (
    <RenameDialog
      name={group.name}
      command={(newName) => incus('auth', 'group', 'rename', group.name, newName)}
      onRename={async (newName) => {
        await request('POST', groupUrl(group.name), { name: newName });
        navigate(groupPage(newName));
      }}
    />
  );
  return (
    <Menu
      label="More actions"
      className="button icon-only"
      entries={[
        { label: 'Change the description', icon: Text, onAction: () => openDialog(<DescribeGroup group={group} />) },
        { label: 'Rename', icon: Pencil, onAction: () => openDialog(rename) },
        { label: 'Delete', icon: Trash2, isDanger: true, onAction: () => openDialog(<DeleteGroup group={group} />) },
      ]}
    />
  );
}

function Members({ group }: { readonly group: AuthGroup }): ReactNode {
  const nameOf = useIdentityName();
  const add = (
    <Button icon={Plus} isSmall onClick={() => openDialog(<AddGroupMember group={group} />)}>
      Add member
    </Button>
  );
  return (
    <Card title="Members" actions={add} isFlush>
      <Table
        label="Members"
        rows={group.members}
        rowKey={(id) => id}
        empty={
          <Empty icon={UserRound} title="No members">
            Add people, client certificates or API tokens.
          </Empty>
        }
        columns={[
          { title: 'Identity', sortBy: (id) => id, cell: (id) => <strong>{nameOf(id)}</strong> },
          { title: 'Kind', isMinor: true, cell: (id) => <span className="muted">{KINDS[id.split('/')[0] ?? '']}</span> },
          {
            title: 'Actions',
            cell: (id) => (
              <Menu
                label={`Actions for ${nameOf(id)}`}
                entries={[
                  /^(user|tls)\//.test(id) && {
                    label: 'Create login link',
                    icon: Link2,
                    onAction: () => openDialog(<CreateLoginLink identity={id} />),
                  },
                  { label: 'Remove', icon: X, isDanger: true, onAction: () => openDialog(<RemoveGroupMember group={group} id={id} />) },
                ]}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}

function Roles({ group }: { readonly group: AuthGroup }): ReactNode {
  const add = (
    <Button icon={Plus} isSmall onClick={() => openDialog(<AddRole group={group} />)}>
      Add role
    </Button>
  );
  return (
    <Card title="Roles" actions={add} isFlush>
      <Table
        label="Roles"
        rows={group.roles}
        rowKey={roleText}
        empty={
          <Empty icon={KeyRound} title="No roles">
            The group allows nothing until it has a role.
          </Empty>
        }
        columns={[
          { title: 'Role', cell: ({ role }) => <strong>{role}</strong> },
          { title: 'On', cell: objectText },
          {
            title: 'Actions',
            cell: (role) => (
              <Button
                tone="quiet"
                isSmall
                icon={X}
                aria-label={`Remove ${roleText(role)}`}
                onClick={() => openDialog(<RemoveRole group={group} role={role} />)}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}
