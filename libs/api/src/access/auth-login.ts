/** `/1.0/x-auth`: logins of browsers, by link or passkey. Incus has nothing like it. */

/**
 * A login has two secrets: an HttpOnly cookie, and a proof that the page keeps and sends with every request. Browsers send cookies
 * to every port of a host, where a tenant's proxy device may listen, so the cookie alone is worth nothing.
 */
export const LOGIN_PROOF_HEADER = 'x-incus-login';
/** For websockets and downloads, which cannot set headers. */
export const LOGIN_PROOF_PARAMETER = 'x-login';

/** `GET /1.0/x-auth/methods`, for everybody: how a browser can log in at the address that it used. */
export interface AuthMethods {
  oidc: boolean;
  /** False at an IP address. */
  passkey: boolean;
}

/** `POST /1.0/x-auth/login-links`. */
export interface AuthLoginLinksPost {
  /** Whom the browser logs in as: `user/NAME` or `tls/FINGERPRINT`. Empty: the caller, unless that is an OIDC user or a token. */
  identity: string;
  /** How long the login lasts, such as `12H`. Empty: the server's default. With a value, the login cannot register a passkey. */
  expiry: string;
}

export interface AuthLoginLink {
  identity: string;
  /** Works once. The console takes it from `/ui/login#TOKEN`. */
  token: string;
  /** The link at each address of this server, the most likely first. */
  urls: string[];
  /** Of the link, not of the login. */
  expires_at: string;
}

/** `POST /1.0/x-auth/login`, for everybody: one of the three. `DELETE` logs out. */
export interface AuthLoginPost {
  token?: string;
  /** WebAuthn's `AuthenticationResponseJSON`, for the options of `POST /1.0/x-auth/login/options`. */
  passkey?: unknown;
  /** Works once. */
  recovery_code?: string;
}

/** The reply also sets the cookie. */
export interface AuthLoginProof {
  proof: string;
  expires_at: string;
}

/** `GET /1.0/x-auth/logins`: one's own, or all for an administrator. `DELETE /1.0/x-auth/logins/{id}` revokes one. */
export interface AuthLogin {
  id: string;
  identity: string;
  /** `link`, `passkey` or `recovery-code`. */
  method: string;
  address: string;
  user_agent: string;
  created_at: string;
  expires_at: string;
  /** Whether the request came with this login. */
  current: boolean;
}

/** `POST /1.0/x-auth/passkeys`. */
export interface AuthPasskeysPost {
  name: string;
  /** WebAuthn's `RegistrationResponseJSON`, for the options of `POST /1.0/x-auth/passkeys/options`. */
  response: unknown;
}

/** `GET /1.0/x-auth/passkeys`: one's own, or all for an administrator. `DELETE /1.0/x-auth/passkeys/{id}` deletes one. */
export interface AuthPasskey {
  id: string;
  name: string;
  identity: string;
  /** The host name at which it works. */
  host: string;
  created_at: string;
  /** `0001-01-01T00:00:00Z`: not used yet. */
  last_used_at: string;
}

/**
 * `GET /1.0/x-auth/self/entitlements?project=P`: for each type of object, what the caller may do with every such object of the
 * project, such as `{ server: ['can_view'], project: ['can_view'], instance: ['can_view', 'can_exec'] }`. With
 * `&object=instance/NAME`, the entry of that type is for this one object.
 */
export type AuthEntitlements = Record<string, string[]>;
