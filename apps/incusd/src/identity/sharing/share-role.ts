/** A colleague gets a group of the same name, which is operator of each shared project. Administrators may rename or change it later. */
import { conflict, invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { quote } from '@incus/api/values/go-text.js';
import { findColleague } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { type AuthGroupRecord, listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isOperatorOf, operates } from '../../projects/project-operators.js';
import { wayToRootOf } from '../groups/root-roles.js';

export type Sharing = Pick<SharesPost, 'project' | 'name'>;

export const sharedRole = (project: string): AuthRole => ({ role: 'operator', type: 'project', project, name: project });

export const groupsOf = (view: View, name: string): AuthGroupRecord[] =>
  listAuthGroups(view).filter(({ members }) => members.some((member) => member.kind === 'user' && member.name === name));

export const ownGroupOf = (view: View, name: string): AuthGroupRecord | undefined =>
  groupsOf(view, name).find((group) => group.name === name && group.members.length === 1);

/** The users who have the project through any group. */
export const projectOperators = (view: View, project: string): ReadonlySet<string> =>
  new Set(
    listAuthGroups(view)
      .filter((group) => operates(group, project))
      .flatMap(({ members }) => members.flatMap(({ kind, name }) => (kind === 'user' ? name : []))),
  );

export const grantingGroups = (view: View, { project, name }: Sharing): AuthGroupRecord[] =>
  groupsOf(view, name).filter((group) => operates(group, project));

export const isGranted = (view: View, sharing: Sharing): boolean => grantingGroups(view, sharing).length > 0;

/** @returns Notes for the plan. @throws Fault `conflict`, `invalid` */
export function checkPerson(view: View, { project, name, existing_user: isSamePerson }: SharesPost): string[] {
  const needsGroup = !isGranted(view, { project, name }) && ownGroupOf(view, name) === undefined;
  if (needsGroup && listAuthGroups(view).some((group) => group.name === name))
    throw conflict(`Group ${quote(name)} exists, and is not for user/${name} alone. Choose a different name`);
  const groups = groupsOf(view, name);
  const others = groups.flatMap(({ roles }) => roles).filter((role) => !isOperatorOf(role, project));
  const isAdministrator = others.some(({ role, type }) => role === 'admin' && type === 'server');
  const danger = isAdministrator ? 'The role admin on the server is as good as root' : wayToRootOf(view, others);
  if (danger !== undefined) throw invalid(`user/${name} has more rights than a colleague may have, so choose a different name. ${danger}`);
  if (others.length === 0) return [];
  const names = groups.map((group) => quote(group.name)).join(', ');
  if (isSamePerson !== true && findColleague(view, name) === undefined)
    throw conflict(
      `user/${name} exists, and the invitation would hand over the roles of ${names}. ` +
        'Choose a different name, or add --existing-user if it is the same person',
      because('choice-required', 'name', { label: 'Share with the existing user', flag: '--existing-user' }),
    );
  return [`user/${name} keeps the other roles of ${names}`];
}
