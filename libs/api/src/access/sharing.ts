/** `/1.0/x-shares`: projects that are shared with colleagues, and the colleagues' own ways in. Incus has nothing like it. */
import type { ConfigMap } from '../values/config-map.js';

export const SHARING_EXTENSION = 'x_project_sharing';

/** `POST /1.0/x-shares`, and `POST /1.0/x-shares/x-plan` for its plan. */
export interface SharesPost {
  /** It is created if it does not exist. */
  project: string;
  /** The colleague becomes `user/NAME`. */
  name: string;
  /** Keys of the project, such as quotas. An empty value unsets a key, or leaves out its default. */
  config: ConfigMap;
  /** For the default profile. Empty: as in the default profile of the project `default`. */
  pool: string;
  network: string;
  /** The colleague is the person who has other roles as `user/NAME` already. */
  existing_user?: boolean;
}

export interface SharePlan {
  changes: string[];
  notes: string[];
  /** The person is no colleague yet, and needs an invitation. */
  is_new: boolean;
}

/** `GET /1.0/x-shares?project=PROJECT`. `DELETE /1.0/x-shares/{name}?project=PROJECT` ends one. */
export interface Share {
  name: string;
  /** How many client certificates the colleague has. */
  clients: number;
  recovery_codes: number;
}

/** `POST /1.0/x-auth/client-tokens`. */
export interface AuthClientTokensPost {
  /** `user/NAME`, which only administrators may name. Empty: the caller. */
  identity: string;
}

export interface AuthClientToken {
  identity: string;
  /** For `incus remote add`. It works once, and replaces the colleague's earlier token. */
  token: string;
  expires_at: string;
}

/** `GET /1.0/x-auth/recovery-codes`: those of the caller. */
export interface AuthRecoveryStatus {
  /** False unless the caller is a colleague whose login has no expiry of its own. */
  available: boolean;
  unused: number;
}

/** `POST /1.0/x-auth/recovery-codes` replaces the caller's codes. They are in this reply and nowhere else. */
export interface AuthRecoveryCodes {
  identity: string;
  codes: string[];
}
