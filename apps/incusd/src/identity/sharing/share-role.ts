/** A colleague is the only member of a group of the same name, which is operator of each shared project. */
import { conflict, invalid } from '@incus/base/fault.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { quote } from '@incus/api/values/go-text.js';
import { type AuthGroupRecord, listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { wouldLimitOidc } from '../groups/groups.service.js';
import { rootWarnings } from '../groups/root-roles.js';

export type Sharing = Pick<SharesPost, 'project' | 'name'>;

export const sharedRole = (project: string): AuthRole => ({ role: 'operator', type: 'project', project, name: project });

export const isSharedRole = ({ role, type, name }: AuthRole, project: string): boolean =>
  role === 'operator' && type === 'project' && name === project;

export const groupsOf = (view: View, name: string): AuthGroupRecord[] =>
  listAuthGroups(view).filter(({ members }) => members.some((member) => member.kind === 'user' && member.name === name));

const ownGroups = (view: View): AuthGroupRecord[] =>
  listAuthGroups(view).filter(({ name, members: [first, second] }) => first?.kind === 'user' && first.name === name && !second);

export const ownGroupOf = (view: View, name: string): AuthGroupRecord | undefined => ownGroups(view).find((group) => group.name === name);

/** The users who have the project through a group of their own. */
export const projectOperators = (view: View, project: string): ReadonlySet<string> =>
  new Set(ownGroups(view).flatMap(({ name, roles }) => (roles.some((role) => isSharedRole(role, project)) ? name : [])));

export const isGranted = (view: View, { project, name }: Sharing): boolean => projectOperators(view, project).has(name);

/** @returns Notes for the plan. @throws Fault `conflict`, `invalid` */
export function checkPerson(view: View, { project, name }: Sharing): string[] {
  if (ownGroupOf(view, name) === undefined && listAuthGroups(view).some((group) => group.name === name))
    throw conflict(`Group ${quote(name)} exists, and is not for user/${name} alone. Choose a different name`);
  const groups = groupsOf(view, name);
  const others = groups.flatMap(({ roles }) => roles).filter((role) => !isSharedRole(role, project));
  const isAdministrator = others.some(({ role, type }) => role === 'admin' && type === 'server');
  const [danger] = isAdministrator ? ['The role admin on the server is as good as root'] : rootWarnings(view, others);
  if (danger !== undefined) throw invalid(`user/${name} has more rights than a colleague may have, so choose a different name. ${danger}`);
  if (others.length > 0) return [`user/${name} keeps the other roles of ${groups.map((group) => quote(group.name)).join(', ')}`];
  const hasOidc = new ServerConfigValues(readServerConfig(view)).text('oidc.issuer') !== '';
  return hasOidc && wouldLimitOidc(view) ? ['This creates the first group. From then on, OIDC users without a group have no access'] : [];
}
