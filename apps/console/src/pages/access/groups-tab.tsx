import { Plus, Users } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { useNavigate } from '../../api/location.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { flag, incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { Link } from '../../ui/link.js';
import { Empty, Loaded, Notice } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Badge, None } from '../../ui/values.js';
import { groupPage, useGroups, useIdentityName } from './identities.js';
import { LoginLinkButton } from './login-link.js';
import { roleText } from './roles.js';
import { FirstLine } from '../../ui/markdown.js';

const SHOWN_MAX = 3;

function Some({ texts }: { readonly texts: readonly string[] }): ReactNode {
  if (texts.length === 0) return <None />;
  return (
    <span className="chips">
      {texts.slice(0, SHOWN_MAX).map((text) => (
        <Badge key={text}>{text}</Badge>
      ))}
      {texts.length > SHOWN_MAX && <span className="muted">and {texts.length - SHOWN_MAX} more</span>}
    </span>
  );
}

export function GroupsTab(): ReactNode {
  const nameOf = useIdentityName();
  const { config } = useSession().server;
  const actions = (
    <>
      <LoginLinkButton />
      <Button icon={Plus} isSmall onClick={() => openDialog(<CreateGroup />)}>
        Create group
      </Button>
    </>
  );
  return (
    <>
      {config['oidc.issuer'] && config['authorization.client.oidc'] === 'allow' && !config['openfga.api.url'] && (
        <Notice tone="warning">
          Everybody who can log in with OIDC has full access. To limit them to their groups, set <code>authorization.client.oidc</code> to{' '}
          <code>groups</code> in the <Link to="/settings">settings</Link>.
        </Notice>
      )}
      <Card title="Groups" actions={actions} isFlush>
        <Loaded query={useGroups()}>
          {(groups) => (
            <Table
              label="Groups"
              rows={groups}
              rowKey={({ name }) => name}
              empty={
                <Empty icon={Users} title="No groups">
                  A group gives people and programs their roles, such as operator of one project.
                </Empty>
              }
              columns={[
                {
                  title: 'Name',
                  sortBy: ({ name }) => name,
                  cell: ({ name, description }) => (
                    <>
                      <Link to={groupPage(name)}>{name}</Link>
                      <FirstLine text={description} />
                    </>
                  ),
                },
                { title: 'Members', isMinor: true, cell: ({ members }) => <Some texts={members.map(nameOf)} /> },
                { title: 'Roles', cell: ({ roles }) => <Some texts={roles.map(roleText)} /> },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function CreateGroup(): ReactNode {
  const [name, setName] = useState('');
  const [description, setDescription] = useState('');
  const navigate = useNavigate();
  return (
    <FormDialog
      title="Create a group"
      submitLabel="Create"
      command={incus('auth', 'group', 'create', name.trim() || 'NAME', flag('description', description))}
      onSubmit={async () => {
        await request('POST', '/1.0/x-auth/groups', { name: name.trim(), description });
        navigate(groupPage(name.trim()));
      }}
    >
      <TextField label="Name" value={name} onChange={setName} required autoFocus />
      <TextField label="Description" value={description} onChange={setDescription} />
    </FormDialog>
  );
}
