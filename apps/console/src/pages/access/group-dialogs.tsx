import { type ReactNode, useState } from 'react';
import type { AuthGroup, AuthRole } from '@incus/api/access/auth-group.js';
import { useNavigate } from '../../api/location.js';
import { request, update } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { ConfirmDialog, FormDialog } from '../../ui/dialog.js';
import { Select, TextField } from '../../ui/fields.js';
import { groupUrl, KINDS, useIdentities, useIdentityName } from './identities.js';
import { FIRST_ROLE, isSameRole, objectArgument, projectArgument, RoleFields, roleText } from './roles.js';
import { RootChoice, withRootChoice } from './root-choice.js';

interface OfGroup {
  readonly group: AuthGroup;
}

const OWN_ACCESS = 'your own access through this group';

const changeGroup = ({ name }: AuthGroup, change: (current: AuthGroup) => Partial<AuthGroup>, allowsRoot = false): Promise<void> =>
  update<AuthGroup>(withRootChoice(groupUrl(name), allowsRoot), (current) => ({ ...current, ...change(current) }));

const roleCommand = (verb: string, { name }: AuthGroup, role: AuthRole, allowsRoot = false): string =>
  incus('auth', 'role', verb, name, role.role, objectArgument(role), projectArgument(role), allowsRoot && '--allow-root');

function useIsOwn({ name, members }: AuthGroup): boolean {
  const { id, groups, issuer_groups: claims = [] } = useSession().self;
  return groups.includes(name) || [id, ...claims.map((claim) => `claim/${claim}`)].some((own) => members.includes(own));
}

/** The people among the members who are in no other group. Their logins and passkeys end with it. */
function useOnlyHere({ members }: AuthGroup): string[] {
  return useIdentities().flatMap(({ id, groups }) => (id.startsWith('user/') && members.includes(id) && groups.length === 1 ? [id] : []));
}

const NAME_HINTS: Readonly<Record<string, string>> = {
  user: 'Any name. Create a login link for the person afterwards.',
  oidc: 'Usually the e-mail address at the issuer.',
  tls: 'Only restricted certificates can be members.',
};

export function AddGroupMember({ group }: OfGroup): ReactNode {
  const [kind, setKind] = useState('user');
  const [name, setName] = useState('');
  const nameOf = useIdentityName();
  const known = useIdentities().filter(({ id }) => id.startsWith(`${kind}/`) && !group.members.includes(id));
  const id = `${kind}/${name.trim()}`;
  const field = { label: 'Name', hint: NAME_HINTS[kind], value: name, onChange: setName, required: true };
  return (
    <FormDialog
      title={`Add a member to ${group.name}`}
      submitLabel="Add"
      command={incus('auth', 'identity', 'add', group.name, id)}
      onSubmit={() => changeGroup(group, ({ members }) => ({ members: [...new Set([...members, id])] }))}
    >
      <Select
        label="Kind"
        options={Object.entries(KINDS).map(([value, label]) => ({ value, label }))}
        value={kind}
        onChange={(next) => {
          setKind(next);
          setName('');
        }}
      />
      {kind === 'tls' || kind === 'token' ? (
        <Select
          {...field}
          options={[
            { value: '', label: known.length === 0 ? 'There is none to add' : 'Choose one' },
            ...known.map((identity) => ({ value: identity.id.slice(kind.length + 1), label: nameOf(identity.id) })),
          ]}
        />
      ) : (
        <TextField {...field} autoFocus />
      )}
    </FormDialog>
  );
}

export function RemoveGroupMember({ group, id }: OfGroup & { readonly id: string }): ReactNode {
  const name = useIdentityName()(id);
  const isOwn = useIsOwn({ ...group, name: '', members: [id] });
  return (
    <ConfirmDialog
      title={`Remove ${name} from ${group.name}`}
      submitLabel="Remove"
      loses={[
        `the access of ${name} through this group, and its open connections`,
        useOnlyHere(group).includes(id) && 'its logins and passkeys, because it is in no other group',
        isOwn && OWN_ACCESS,
      ]}
      command={incus('auth', 'identity', 'remove', group.name, id)}
      onSubmit={() => changeGroup(group, ({ members }) => ({ members: members.filter((member) => member !== id) }))}
    />
  );
}

export function AddRole({ group }: OfGroup): ReactNode {
  const [role, setRole] = useState(FIRST_ROLE);
  const [allowsRoot, setAllowsRoot] = useState(false);
  return (
    <FormDialog
      title={`Add a role to ${group.name}`}
      submitLabel="Add"
      command={roleCommand('add', group, role, allowsRoot)}
      onSubmit={() =>
        changeGroup(group, ({ roles }) => ({ roles: [...roles.filter((other) => !isSameRole(other, role)), role] }), allowsRoot)
      }
    >
      <RoleFields value={role} onChange={setRole} />
      <RootChoice role={role} value={allowsRoot} onChange={setAllowsRoot} />
    </FormDialog>
  );
}

export function RemoveRole({ group, role }: OfGroup & { readonly role: AuthRole }): ReactNode {
  return (
    <ConfirmDialog
      title={`Remove a role from ${group.name}`}
      submitLabel="Remove"
      loses={[
        `the role ${roleText(role)}, for ${countOf(group.members.length, 'member')}`,
        useIsOwn(group) && 'that role for yourself too',
      ]}
      command={roleCommand('remove', group, role)}
      onSubmit={() => changeGroup(group, ({ roles }) => ({ roles: roles.filter((other) => !isSameRole(other, role)) }))}
    />
  );
}

export function DescribeGroup({ group }: OfGroup): ReactNode {
  const [description, setDescription] = useState(group.description);
  return (
    <FormDialog
      title={`Describe ${group.name}`}
      submitLabel="Save"
      command={incus('query', '--request=PATCH', `--data=${JSON.stringify({ description })}`, groupUrl(group.name))}
      onSubmit={() => request('PATCH', groupUrl(group.name), { description })}
    >
      <TextField label="Description" value={description} onChange={setDescription} autoFocus />
    </FormDialog>
  );
}

export function DeleteGroup({ group }: OfGroup): ReactNode {
  const navigate = useNavigate();
  const onlyHere = useOnlyHere(group);
  return (
    <ConfirmDialog
      title={`Delete the group ${group.name}`}
      submitLabel="Delete"
      typed={group.members.length > 0 ? group.name : undefined}
      loses={[
        `its ${countOf(group.roles.length, 'role')}, for ${countOf(group.members.length, 'member')}`,
        onlyHere.length > 0 && `the logins and passkeys of ${onlyHere.join(', ')}`,
        useIsOwn(group) && OWN_ACCESS,
      ]}
      command={incus('auth', 'group', 'delete', group.name)}
      onSubmit={async () => {
        await request('DELETE', groupUrl(group.name));
        navigate('/access');
      }}
    />
  );
}
