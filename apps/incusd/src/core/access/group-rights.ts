import type { IncomingMessage, ServerResponse } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import type { EventLifecycleRequestor } from '@incus/api/server/event.js';
import { quote } from '@incus/api/values/go-text.js';
import { certificateOwners } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import {
  AUTH_GROUP_TABLES,
  type AuthGroupRecord,
  listAuthGroups,
  type MemberKind,
} from '@incus/db/repositories/access/auth-groups.repository.js';
import { type AuthTokenRecord, authTokensByHash } from '@incus/db/repositories/access/auth-tokens.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Limits, RolesOfGroups } from './caller.js';
import { UNLIMITED } from './engines.js';
import type { ObjectType, Role } from './entitlements.js';
import { type GrantedRole, GrantedRoles, losesRoles } from './granted-roles.js';
import { routeOf } from '@incus/api/server/route-settings.js';
import { TlsConnections } from './tls-connections.js';

/** Somebody who may be in groups. */
export interface Subject {
  readonly kind: Exclude<MemberKind, 'claim'>;
  /** Of a certificate: the fingerprint. */
  readonly name: string;
  /** A second name by which groups may list this person. */
  readonly alias?: string | undefined;
  /** Groups that the OpenID Connect issuer says this person is in. */
  readonly claims?: readonly string[];
}

interface Known {
  readonly groups: ReadonlyMap<string, AuthGroupRecord>;
  readonly tokens: ReadonlyMap<string, AuthTokenRecord>;
  readonly tokenIds: ReadonlyMap<string, number>;
  readonly tokenEndsMs: ReadonlyMap<number, number>;
  /** A colleague's certificate is in the groups of that user. */
  readonly owners: ReadonlyMap<string, string>;
}

/**
 * What groups allow. They are kept in memory and followed through the change feed; when somebody loses a role, the connections on
 * which it was used end, also those that were upgraded long ago.
 */
export class GroupRights {
  private known: Known | undefined;
  /** By the names of the groups. */
  private readonly roles = new Map<string, RolesOfGroups>();
  private readonly connections = new TlsConnections();
  private readonly admitted = new Map<string, { readonly subject: Subject; readonly roles: RolesOfGroups | undefined }>();
  private readonly subjects = new WeakMap<IncomingMessage, Subject>();

  constructor(
    private readonly store: Store,
    private readonly nowMs: () => number,
  ) {
    store.watch(
      ({ changes }) => {
        if (changes.some(({ table }) => table === 'config' || AUTH_GROUP_TABLES.has(table))) this.follow();
      },
      { onGap: () => this.follow() },
    );
  }

  /**
   * The connection lasts only as long as the roles found here.
   * @param response Undefined for a connection that is being upgraded.
   * @returns Undefined for somebody whom groups do not limit.
   * @throws Fault `forbidden` for somebody who must not be let in at all
   */
  admit(subject: Subject, request: IncomingMessage, response: ServerResponse | undefined): RolesOfGroups | undefined {
    const key = JSON.stringify(subject);
    // What is known is kept up to date by every change.
    const known = this.admitted.get(key) ?? { subject, roles: this.rolesOf(subject) };
    this.admitted.set(key, known);
    this.subjects.set(request, subject);
    this.connections.use(key, request, response);
    return known.roles;
  }

  /** As `TrustStore.limitsOf`, for a client without a certificate. @param forwarded Its roles as a different member found them. */
  follower(
    { protocol, username: name }: EventLifecycleRequestor,
    request: IncomingMessage,
    forwarded: RolesOfGroups | undefined,
  ): (() => Limits | undefined) | undefined {
    const subject = protocol === 'token' || protocol === 'user' ? ({ kind: protocol, name } as const) : this.subjects.get(request);
    // Only the first member knows the claims of an OIDC login.
    if (subject === undefined) return forwarded && (() => ({ roles: this.of(forwarded.groups) }));
    const tokenId = (): number | undefined => (protocol === 'token' ? this.current().tokenIds.get(name) : undefined);
    let admittedId = tokenId();
    return () => {
      // This member may learn of a new token after the request that was forwarded for it.
      admittedId ??= tokenId();
      const roles = this.rolesNow(subject);
      return roles === 'none' || tokenId() !== admittedId || this.hasExpired(admittedId) ? undefined : { roles };
    };
  }

  private hasExpired(tokenId: number | undefined): boolean {
    const endMs = tokenId === undefined ? undefined : this.current().tokenEndsMs.get(tokenId);
    return endMs !== undefined && endMs <= this.nowMs();
  }

  ofCertificate(fingerprint: string): RolesOfGroups | undefined {
    return this.rolesOf({ kind: 'tls', name: fingerprint });
  }

  /** @param secretHash Hex SHA-256 of what the program showed. */
  token(secretHash: string): AuthTokenRecord | undefined {
    return this.current().tokens.get(secretHash);
  }

  /** What another member says that somebody is in. */
  of(names: readonly string[]): RolesOfGroups {
    const key = JSON.stringify(names);
    const known = this.roles.get(key);
    if (known !== undefined) return known;
    const { groups } = this.current();
    const granted = names.flatMap((name) => (groups.get(name)?.roles ?? []).map(grantedRole));
    const roles = { groups: names, authorizer: new GrantedRoles(granted) };
    this.roles.set(key, roles);
    return roles;
  }

  /** Ends the connections of somebody. */
  end(subject: Subject): void {
    this.drop(JSON.stringify(subject));
  }

  /** Ends the connections of everybody who logged in with OpenID Connect. */
  dropLogins(): void {
    for (const [key, { subject }] of this.admitted) if (subject.kind === 'oidc') this.drop(key);
  }

  private rolesOf({ kind, name, alias, claims = [] }: Subject): RolesOfGroups | undefined {
    if (kind === 'oidc') {
      const { route, refusal } = routeOf(globalConfigNow(this.store), 'oidc');
      if (refusal !== undefined) throw new Fault('forbidden', refusal);
      if (route !== 'groups' && route !== 'openfga') return undefined;
    }
    if (kind === 'token' && !this.current().tokenIds.has(name)) throw new Fault('forbidden', `Token ${quote(name)} was deleted`);
    const owner = kind === 'tls' ? this.current().owners.get(name) : undefined;
    const isIn = ({ members }: AuthGroupRecord): boolean =>
      members.some(
        (member) =>
          (member.kind === kind && (member.name === name || member.name === alias)) ||
          (member.kind === 'user' && member.name === owner) ||
          (member.kind === 'claim' && claims.includes(member.name)),
      );
    const names = [...this.current().groups.values()].filter(isIn).map((group) => group.name);
    // A certificate in no group has the rights that it always had.
    return kind === 'tls' && names.length === 0 ? undefined : this.of(names);
  }

  private current(): Known {
    this.known ??= this.store.readNow((view) => {
      const tokens = authTokensByHash(view);
      return {
        groups: new Map(listAuthGroups(view).map((group) => [group.name, group])),
        tokens,
        owners: certificateOwners(view),
        tokenIds: new Map([...tokens.values()].map(({ name, id }) => [name, id])),
        tokenEndsMs: new Map([...tokens.values()].flatMap(({ id, expiresAt }) => (expiresAt ? [[id, Date.parse(expiresAt)]] : []))),
      };
    });
    return this.known;
  }

  private follow(): void {
    this.known = undefined;
    this.roles.clear();
    for (const [key, { subject, roles }] of this.admitted) {
      const after = this.connections.has(key) ? this.rolesNow(subject) : 'none';
      if (after === 'none' || isLess(subject, roles, after)) this.drop(key);
      else this.admitted.set(key, { subject, roles: after });
    }
  }

  /** @returns `none` for somebody who is no longer let in, or of whom nobody can tell. */
  private rolesNow(subject: Subject): RolesOfGroups | undefined | 'none' {
    try {
      return this.rolesOf(subject);
    } catch {
      return 'none';
    }
  }

  private drop(key: string): void {
    this.admitted.delete(key);
    this.connections.drop(key);
  }
}

function isLess({ kind }: Subject, before: RolesOfGroups | undefined, after: RolesOfGroups | undefined): boolean {
  // To a certificate that is restricted to projects, roles are something besides.
  if (kind === 'tls') return before !== undefined && (after === undefined || losesRoles(before.authorizer, after.authorizer));
  return losesRoles(before?.authorizer ?? UNLIMITED, after?.authorizer ?? UNLIMITED);
}

/** Names are those of objects in requests (`needs.ts`). */
const grantedRole = ({ role, type, project, name }: AuthRole): GrantedRole => ({
  role: role as Role,
  object: { type: type as ObjectType, project, name: type === 'storage_volume' ? name.replace('/', '/custom/') : name },
});
