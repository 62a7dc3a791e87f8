import { Fault } from '@incus/base/fault.js';
import type { EventLifecycleRequestor } from '@incus/api/server/event.js';
import type { Operation } from '@incus/api/server/operation.js';
import { pathEscape, queryEscape } from '@incus/api/values/go-url.js';
import type { Authorizer, Claims, ScriptletLimit } from './engines.js';

/** What somebody may do by groups. */
export interface RolesOfGroups {
  readonly groups: readonly string[];
  readonly authorizer: Authorizer;
  /** Somebody who has rights by OpenFGA instead. */
  readonly person?: string;
}

export interface Limits {
  /** The only projects it may touch; undefined: no such limit. */
  readonly projects?: ReadonlySet<string> | undefined;
  /** With `projects`: what it may do besides. Else all that it may do; undefined: everything. */
  readonly roles?: RolesOfGroups | undefined;
}

export type Identity =
  | { readonly kind: 'unix'; readonly username: string }
  /** `isLogin`: a browser with a login of that certificate, by link or passkey. */
  | ({ readonly kind: 'tls'; readonly fingerprint: string; readonly isLogin?: boolean } & Limits)
  /** Somebody who logged in with OpenID Connect. */
  | {
      readonly kind: 'oidc';
      readonly username: string;
      readonly claims?: Claims;
      readonly projects?: undefined;
      readonly roles: RolesOfGroups | undefined;
    }
  /** A program with a token. */
  | { readonly kind: 'token'; readonly name: string; readonly projects?: undefined; readonly roles: RolesOfGroups }
  /** A person who is only a member `user/NAME` of groups, and logged in by link or passkey. */
  | { readonly kind: 'user'; readonly name: string; readonly projects?: undefined; readonly roles: RolesOfGroups }
  /** A browser that a user of the Unix socket logged in. It is a remote client with full access. */
  | { readonly kind: 'admin'; readonly name: string; readonly projects?: undefined; readonly roles?: undefined }
  /** Another member of the cluster, on somebody's behalf; the limits are those of whom it asks for. */
  | ({ readonly kind: 'member'; readonly fingerprint: string } & Limits)
  /** `problem`: why the certificate of a known client is refused. */
  | { readonly kind: 'anonymous'; readonly problem?: string | undefined };

/** Who asks, for which project, and for how long they will listen. First argument of every service method. */
export interface Caller {
  readonly identity: Identity;
  readonly project: string;
  readonly allProjects: boolean;
  /** Aborts when the client goes away. */
  readonly signal: AbortSignal;
  readonly requestor: EventLifecycleRequestor;
  /** Must allow a request too, whatever rights the identity has. */
  readonly scriptlet?: ScriptletLimit | undefined;
  /** Adds a warning to the reply. Once that is sent, the warning goes to the operation that the request has begun. */
  readonly warn?: (text: string) => void;
  /** Says where warnings go after the reply. Only the first call counts. */
  readonly warnLaterBy?: (warn: (text: string) => void) => void;
  /**
   * For an operation whose instance has moved away: runs the request again on the new member.
   * @returns The finished operation of that member. @throws The given error if it has a different cause
   */
  readonly repeat?: (error: unknown, signal: AbortSignal) => Promise<Operation>;
  /** As `repeat`, for a request whose reply is a file. Yields the file that the new member sends. */
  readonly repeatDownload?: (error: unknown, signal: AbortSignal) => AsyncIterable<Buffer>;
}

/** For what the daemon does by itself in a project. The project's limits and restrictions still hold. */
export const daemonIn = (project: string, signal: AbortSignal = new AbortController().signal): Caller => ({
  identity: { kind: 'unix', username: 'root' },
  project,
  allProjects: false,
  signal,
  requestor: { username: '', protocol: 'internal', address: '' },
});

export const isTrusted = (caller: Caller): boolean => caller.identity.kind !== 'anonymous';

/** What limits a caller, for another member that is asked on its behalf. */
export function limitsOf({ identity }: Caller): Limits {
  // A stranger has nothing but what it shows there.
  if (identity.kind === 'anonymous') return { projects: new Set() };
  return identity.kind === 'unix' ? {} : { projects: identity.projects, roles: identity.roles };
}

/** Anyone we know, restricted or not. */
export function requireTrusted(caller: Caller): void {
  const { identity } = caller;
  if (identity.kind !== 'anonymous') return;
  throw new Fault('forbidden', identity.problem === undefined ? 'not authorized' : `not authorized: the ${identity.problem}`);
}

export const DEFAULT_PROJECT = 'default';

/** `?project=NAME` for a project other than default, else nothing: how the contract writes links. */
export const projectQuery = (project: string): string => (project === DEFAULT_PROJECT ? '' : `?project=${queryEscape(project)}`);

/** A link to an object: every segment is escaped. */
export const link = (project: string, ...segments: readonly string[]): string =>
  `/1.0/${segments.map(pathEscape).join('/')}${projectQuery(project)}`;
