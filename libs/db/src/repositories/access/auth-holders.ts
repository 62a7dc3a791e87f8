import type { SqlValue } from '../../sqlite/connection.js';
import type { Tx } from '../../store/store.js';

/** The identity that a login, login link or passkey belongs to. */
export interface Holder {
  /** `admin`: a user of the Unix socket; `user`: a member `user/NAME` of groups; `tls`: a client certificate. */
  readonly kind: 'admin' | 'user' | 'tls';
  /** Of a certificate: the fingerprint. */
  readonly holder: string;
  readonly certificateId: number | null;
}

export const HOLDER_COLUMNS = 'kind, holder, certificate_id AS certificateId';

export const holderValues = ({ kind, holder, certificateId }: Holder): SqlValue[] => [kind, holder, certificateId];

/** False once the entry in the trust store has a different certificate. */
export const HAS_ITS_CERTIFICATE =
  '(certificate_id IS NULL OR holder = (SELECT c.fingerprint FROM certificates c WHERE c.id = certificate_id))';

/** A user exists while a group lists it. A later user of the same name inherits no login, link or passkey. */
export function forgetUsersWithoutGroup(tx: Tx): void {
  for (const table of ['auth_login_links', 'auth_logins', 'auth_passkeys'])
    tx.run(`DELETE FROM ${table} WHERE kind = 'user' AND holder NOT IN (SELECT name FROM auth_groups_members WHERE kind = 'user')`);
}
