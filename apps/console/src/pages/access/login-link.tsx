import { Link2 } from 'lucide-react';
import { type ReactNode, useRef, useState } from 'react';
import type { AuthIdentity } from '@incus/api/access/auth-group.js';
import type { AuthLoginLink } from '@incus/api/access/auth-login.js';
import { client } from '../../api/client.js';
import { request } from '../../api/requests.js';
import { flag, incus } from '../../text/commands.js';
import { formatTime } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { Dialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { useIdentities, useIdentityName } from './identities.js';
import { FIRST_ROLE, objectArgument, projectArgument, RoleFields } from './roles.js';
import { RootChoice, withRootChoice } from './root-choice.js';

const NEW_PERSON = 'new';
const EXPIRIES = [
  { value: '', label: 'As configured for the server' },
  { value: '1H', label: '1 hour' },
  { value: '1d', label: '1 day' },
  { value: '7d', label: '7 days' },
  { value: '30d', label: '30 days' },
];

export const LoginLinkButton = (): ReactNode => (
  <Button icon={Link2} isSmall onClick={() => openDialog(<CreateLoginLink identity={NEW_PERSON} />)}>
    Create login link
  </Button>
);

async function showNewLink(identity: string, expiry: string): Promise<void> {
  const link = await request<AuthLoginLink>('POST', '/1.0/x-auth/login-links', { identity, expiry });
  openDialog(
    <Dialog title="Login link">
      <p>
        It logs one browser in as <strong>{link.identity}</strong>. Open it before {formatTime(link.expires_at)}.
      </p>
      <CodeBlock text={link.urls[0] ?? ''} label="Copy the link" />
      <p className="hint">Anybody who has the link can use it. It cannot be shown again.</p>
    </Dialog>,
  );
}

export const CreateOwnLink = (): ReactNode => (
  <FormDialog
    title="Log in another browser"
    submitLabel="Create link"
    command={incus('auth', 'login-link')}
    onSubmit={() => showNewLink('', '')}
  >
    <p>You get a single-use link with your own rights, for example for your phone.</p>
  </FormDialog>
);

/** For administrators. */
export function CreateLoginLink({ identity: initial }: { readonly identity: string }): ReactNode {
  const [chosen, choose] = useState(initial);
  const [name, setName] = useState('');
  const [role, setRole] = useState(FIRST_ROLE);
  const [allowsRoot, setAllowsRoot] = useState(false);
  const [expiry, setExpiry] = useState('');
  const nameOf = useIdentityName();
  const known = useIdentities().filter(({ id }) => /^(user|tls)\//.test(id));
  const isNew = chosen === NEW_PERSON;
  const identity = isNew ? `user/${name.trim()}` : chosen;
  // If only the link fails, the next attempt must not create the group again.
  const created = useRef('');
  const create = async (): Promise<void> => {
    const group = { name: name.trim(), description: `Roles of ${identity}`, members: [identity], roles: [role] };
    if (isNew && created.current !== JSON.stringify(group)) {
      const { value: identities } = await client.get<AuthIdentity[]>('/1.0/x-auth/identities');
      // The link would have that person's other roles too.
      if (identities.some(({ id }) => id === identity))
        throw new Error(`${identity} exists. Choose another name, or that person under "For"`);
      await request('POST', withRootChoice('/1.0/x-auth/groups', allowsRoot), group);
      created.current = JSON.stringify(group);
    }
    await showNewLink(identity, expiry);
  };
  const grant = isNew
    ? [flag('role', role.role), role.type !== 'server' && flag('on', objectArgument(role)), allowsRoot && '--allow-root']
    : [];
  return (
    <FormDialog
      title="Create a login link"
      submitLabel="Create link"
      command={incus('auth', 'login-link', identity, grant, isNew && projectArgument(role), flag('expiry', expiry))}
      onSubmit={create}
    >
      <Select
        label="For"
        options={[{ value: NEW_PERSON, label: 'A new person' }, ...known.map(({ id }) => ({ value: id, label: nameOf(id) }))]}
        value={chosen}
        onChange={choose}
      />
      {isNew && (
        <>
          <TextField label="Name" hint="The person gets a group of this name." value={name} onChange={setName} required autoFocus />
          <RoleFields value={role} onChange={setRole} />
          <RootChoice role={role} value={allowsRoot} onChange={setAllowsRoot} />
        </>
      )}
      <Select
        label="The login lasts"
        options={EXPIRIES}
        value={expiry}
        onChange={setExpiry}
        hint={expiry !== '' && 'A login with an expiry of its own cannot register a passkey.'}
      />
    </FormDialog>
  );
}
