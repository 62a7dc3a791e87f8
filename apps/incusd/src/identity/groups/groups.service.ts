import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { AuthGroup, AuthGroupPut, AuthGroupsPost, AuthIdentity, AuthRole, AuthSelf } from '@incus/api/access/auth-group.js';
import { quote } from '@incus/api/values/go-text.js';
import { LIST_LIMITS, requireAtMost } from '@incus/api/values/list-limits.js';
import { certificateOwners } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import {
  type AuthGroupContent,
  type AuthGroupRecord,
  deleteAuthGroup,
  getAuthGroup,
  type GroupMember,
  insertAuthGroup,
  listAuthGroups,
  MEMBER_KINDS,
  type MemberKind,
  renameAuthGroup,
  ROLE_TYPES,
  updateAuthGroup,
} from '@incus/db/repositories/access/auth-groups.repository.js';
import { forgetUsersWithoutGroup } from '@incus/db/repositories/access/auth-holders.js';
import { listAuthTokens } from '@incus/db/repositories/access/auth-tokens.repository.js';
import { getCertificate, listCertificates } from '@incus/db/repositories/access/certificates.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { LifecycleVerb } from '@incus/api/server/lifecycle-actions.js';
import { type Caller, limitsOf } from '../../core/access/caller.js';
import { type Role, ROLES } from '../../core/access/entitlements.js';
import { OpenFgaAuthorizer } from '../../core/access/openfga/openfga-authorizer.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { StoreOf } from '../../core/store.port.js';
import { ColleagueClients } from '../certificates/colleague-clients.js';
import { checkIdentityName, checkUserName } from '../identity-name.js';
import { refuseRootRoles } from './root-roles.js';

const EVERYTHING: AuthRole = { role: 'admin', type: 'server', project: '', name: '' };

/** `/1.0/x-auth`: groups of people and programs, and what they may do. */
@Injectable()
export class AuthGroupsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ColleagueClients) private readonly clients: ColleagueClients,
  ) {}

  async list(): Promise<AuthGroup[]> {
    return this.store.read((view) => listAuthGroups(view).map(render));
  }

  async get(name: string): Promise<AuthGroup> {
    return this.store.read((view) => render(getAuthGroup(view, name)));
  }

  /** Whoever has a client certificate or a token, or is named in a group. */
  async identities(): Promise<AuthIdentity[]> {
    return this.store.read((view) => {
      const groups = listAuthGroups(view);
      const clients = listCertificates(view).filter(({ type }) => type === 'client');
      const names = new Map(clients.map(({ fingerprint, name }) => [`tls/${fingerprint}`, name]));
      for (const { name } of listAuthTokens(view)) names.set(`token/${name}`, name);
      for (const { kind, name } of groups.flatMap(({ members }) => members)) if (kind !== 'tls') names.set(`${kind}/${name}`, name);
      const identities = new Map([...names].map(([id, name]): [string, AuthIdentity] => [id, { id, name, groups: [] }]));
      for (const { name, members } of groups) for (const member of members) identities.get(idOf(member))?.groups.push(name);
      for (const [fingerprint, owner] of certificateOwners(view))
        identities.get(`tls/${fingerprint}`)?.groups.push(...(identities.get(`user/${owner}`)?.groups ?? []));
      return [...identities.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    });
  }

  async self(caller: Caller): Promise<AuthSelf> {
    const { projects, roles } = limitsOf(caller);
    const { protocol, username } = caller.requestor;
    const id = `${protocol}/${username}`;
    if (projects === undefined && roles === undefined) return { id, groups: [], roles: [EVERYTHING], projects: [] };
    if (roles?.authorizer instanceof OpenFgaAuthorizer) return { id, groups: [], roles: roles.authorizer.shown, projects: [] };
    const groups = roles?.groups ?? [];
    const found = await this.store.read((view) => listAuthGroups(view).filter(({ name }) => groups.includes(name)));
    return { id, groups: [...groups], roles: found.flatMap((group) => group.roles), projects: [...(projects ?? [])] };
  }

  /** @param allowsRoot The caller knows that a role may be as good as root. */
  async create(caller: Caller, post: AuthGroupsPost, allowsRoot: boolean): Promise<void> {
    checkIdentityName('group', post.name);
    await this.store.transaction(async (tx) => {
      const content = contentOf(tx, post);
      if (!allowsRoot) refuseRootRoles(tx, content.roles);
      insertAuthGroup(tx, post.name, content);
      tx.emit(groupEvent(caller, 'created', post.name));
    });
  }

  /** @param change Computes the new content, and may refuse (ETag). */
  async update(caller: Caller, name: string, allowsRoot: boolean, change: (current: AuthGroup) => AuthGroupPut): Promise<void> {
    const tokenIds = await this.store.transaction(async (tx) => {
      const group = getAuthGroup(tx, name);
      const content = contentOf(tx, change(render(group)), group);
      if (!allowsRoot) refuseRootRoles(tx, content.roles, group.roles);
      updateAuthGroup(tx, group.id, content);
      forgetUsersWithoutGroup(tx, usersOf(group));
      tx.emit(groupEvent(caller, 'updated', name));
      return this.clients.removeDeparted(tx, caller);
    });
    this.clients.forgetTokens(tokenIds);
  }

  async rename(caller: Caller, name: string, newName: string): Promise<void> {
    checkIdentityName('group', newName);
    await this.store.transaction(async (tx) => {
      renameAuthGroup(tx, getAuthGroup(tx, name).id, newName);
      tx.emit(groupEvent(caller, 'renamed', newName, { old_name: name }));
    });
  }

  async remove(caller: Caller, name: string): Promise<void> {
    const tokenIds = await this.store.transaction(async (tx) => {
      const group = getAuthGroup(tx, name);
      deleteAuthGroup(tx, group.id);
      forgetUsersWithoutGroup(tx, usersOf(group));
      tx.emit(groupEvent(caller, 'deleted', name));
      return this.clients.removeDeparted(tx, caller);
    });
    this.clients.forgetTokens(tokenIds);
  }
}

const usersOf = ({ members }: AuthGroupContent): string[] => members.flatMap(({ kind, name }) => (kind === 'user' ? name : []));

const idOf = ({ kind, name }: GroupMember): string => `${kind}/${name}`;

const render = ({ name, description, members, roles }: AuthGroupRecord): AuthGroup => ({
  name,
  description,
  members: members.map(idOf),
  roles: [...roles],
});

/** @throws Fault `invalid`, `not-found` */
function contentOf(view: View, { description, members, roles }: AuthGroupPut, stored?: AuthGroupContent): AuthGroupContent {
  requireAtMost('members in a group', members.length, LIST_LIMITS.groupMembers, () => stored?.members.length ?? 0);
  requireAtMost('roles in a group', roles.length, LIST_LIMITS.groupRoles, () => stored?.roles.length ?? 0);
  return { description, members: members.map((member) => memberOf(view, member)), roles: roles.map(roleOf) };
}

function memberOf(view: View, text: string): GroupMember {
  const at = text.indexOf('/');
  const [kind, name] = [text.slice(0, at) as MemberKind, text.slice(at + 1)];
  if (!MEMBER_KINDS.includes(kind) || name === '')
    throw invalid(`Invalid member ${quote(text)}: write oidc/NAME, claim/GROUP, tls/FINGERPRINT, token/NAME or user/NAME`);
  if (kind === 'user') checkUserName(name);
  if (kind !== 'tls') return { kind, name };
  const certificate = getCertificate(view, name);
  if (!certificate.restricted)
    throw invalid(`Client certificate ${quote(certificate.name)} has full access. Restrict it first: incus config trust edit ${name}`);
  return { kind, name: certificate.fingerprint };
}

function roleOf({ role, type, project, name }: AuthRole): AuthRole {
  if (!ROLES.includes(role as Role)) throw invalid(`Invalid role ${quote(role)}. Use one of ${ROLES.join(', ')}`);
  if (!ROLE_TYPES.includes(type)) throw invalid(`Roles cannot be given on ${quote(type)}. Use one of ${ROLE_TYPES.join(', ')}`);
  if (type === 'server' && (project !== '' || name !== ''))
    throw invalid('A role on the server applies to everything and takes no project or name. For one project, use the type "project"');
  if (type === 'storage_pool' && project !== '') throw invalid('A role on a storage pool applies to every project and takes no project');
  if (type === 'project' && project !== '' && project !== name)
    throw invalid(`A role on a project has the project in "name": ${quote(name)} differs from the project ${quote(project)}`);
  if (type === 'server' || type === 'storage_pool') return { role, type, project, name };
  return { role, type, project: type === 'project' ? name : project || 'default', name };
}

const groupEvent = (caller: Caller, what: LifecycleVerb<'auth-group'>, name: string, context: Readonly<Record<string, unknown>> = {}) =>
  lifecycleEvent(caller, { action: `auth-group-${what}`, path: ['x-auth', 'groups', name], context });
