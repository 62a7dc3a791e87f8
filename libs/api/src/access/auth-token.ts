/** `/1.0/x-auth/tokens`: what programs show as `Authorization: Bearer`. Incus has nothing like it. */

export interface AuthTokensPost {
  name: string;
  description: string;
  /** What the program may do. */
  groups: string[];
  /** After how long it expires, such as `12H` or `30d`; `never`; empty: 90 days. */
  expiry: string;
}

export interface AuthToken {
  name: string;
  description: string;
  groups: string[];
  created_at: string;
  /** `0001-01-01T00:00:00Z`: never. */
  expires_at: string;
  /** To ten minutes; `0001-01-01T00:00:00Z`: not used yet. */
  last_used_at: string;
}

/** The answer to a creation: nobody can read the secret again. */
export interface AuthTokenSecret {
  token: string;
}
