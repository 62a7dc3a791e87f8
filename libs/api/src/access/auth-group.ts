/** `/1.0/x-auth/groups`: who may do what. Incus has nothing like it. */

/** With this query parameter, a group may get a role whose holder can become root of the servers. */
export const ALLOW_ROOT = 'x-allow-root';

/** A role on the server, on a project with all that is in it, or on one object. */
export interface AuthRole {
  /** viewer, user, operator, manager or admin: each may do what those before it may. */
  role: string;
  /** `server`, `project`, `instance`, `image`, `network`, `network_acl`, `network_zone`, `profile`, `storage_pool` or `storage_volume`. */
  type: string;
  /** Empty for the server and for storage pools. */
  project: string;
  /** Empty for the server. Images: the fingerprint; custom volumes: `POOL/NAME`. */
  name: string;
}

export interface AuthGroupPost {
  name: string;
}

export interface AuthGroupPut {
  description: string;
  /**
   * `oidc/NAME`: a user who logs in with OIDC; `claim/NAME`: every user in that group at the issuer;
   * `tls/FINGERPRINT`: a restricted client certificate; `token/NAME`: a program with that token;
   * `user/NAME`: a person who logs in by link or passkey.
   */
  members: string[];
  roles: AuthRole[];
}

export interface AuthGroup extends AuthGroupPost, AuthGroupPut {}
export interface AuthGroupsPost extends AuthGroupPost, AuthGroupPut {}

/** `/1.0/x-auth/self`: the caller, and what it may do. */
export interface AuthSelf {
  /** As in {@link AuthGroupPut.members}; `unix/NAME` on the server itself, `admin/NAME` in a browser that such a user logged in. */
  id: string;
  groups: string[];
  /** Of the groups. Who may do everything is admin of the server. */
  roles: AuthRole[];
  /** To which a client certificate is restricted: everything in them is allowed. */
  projects: string[];
  /** After a login with OIDC: the claims of the access token, completed by those of the ID token and of userinfo. */
  claims?: Record<string, unknown>;
  /** After a login with OIDC: the groups that `oidc.groups.claim` lists. */
  issuer_groups?: string[];
  /** Why the name, groups or rights may not be what the caller expects. */
  notes?: string[];
  /** The answer to `?entitlement=can_exec&object=instance/NAME`. */
  check?: AuthCheck;
}

/** Whether the caller has one entitlement on one object. */
export interface AuthCheck {
  allowed: boolean;
  /** What is missing. Empty if allowed. */
  reason: string;
}

/** A known identity, with the groups that apply to it. */
export interface AuthIdentity {
  /** As in {@link AuthGroupPut.members}. */
  id: string;
  /** Of a certificate: what it is called. Else as in `id`. */
  name: string;
  groups: string[];
}
