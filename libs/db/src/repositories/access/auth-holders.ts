import type { SqlValue } from '../../sqlite/connection.js';
import type { Tx, View } from '../../store/store.js';

/** The identity that a login, login link or passkey belongs to. */
export interface Holder {
  /** `admin`: a user of the Unix socket; `user`: a member `user/NAME` of groups; `tls`: a client certificate. */
  readonly kind: 'admin' | 'user' | 'tls';
  /** Of a certificate: the fingerprint. */
  readonly holder: string;
  readonly certificateId: number | null;
}

export const HOLDER_TABLES = ['auth_login_links', 'auth_logins', 'auth_passkeys'] as const;

export const HOLDER_COLUMNS = 'kind, holder, certificate_id AS certificateId';

export const holderValues = ({ kind, holder, certificateId }: Holder): SqlValue[] => [kind, holder, certificateId];

/** False once the entry in the trust store has a different certificate. */
export const HAS_ITS_CERTIFICATE =
  '(certificate_id IS NULL OR holder = (SELECT c.fingerprint FROM certificates c WHERE c.id = certificate_id))';

/**
 * A user exists while a group lists it. A later user of the same name inherits no login, link, passkey or operation.
 * @param names Of the users that a group has just listed.
 */
export function forgetUsersWithoutGroup(tx: Tx, names: readonly string[]): void {
  if (names.length === 0) return;
  for (const table of HOLDER_TABLES)
    tx.run(`DELETE FROM ${table} WHERE kind = 'user' AND holder NOT IN (SELECT name FROM auth_groups_members WHERE kind = 'user')`);
  for (const name of names) {
    if (tx.get("SELECT 1 FROM auth_groups_members WHERE kind = 'user' AND name = ?", name) !== undefined) continue;
    if (departuresOf(tx, name) === 0) tx.run('INSERT INTO auth_former_users (name, departures) VALUES (?, 1)', name);
    else tx.run('UPDATE auth_former_users SET departures = departures + 1 WHERE name = ?', name);
  }
}

/** How many former users had this name. */
export const departuresOf = (view: View, name: string): number =>
  view.get<{ departures: number }>('SELECT departures FROM auth_former_users WHERE name = ?', name)?.departures ?? 0;

/** The users of the Unix socket who have a link, a login or a passkey. */
export const localAdministrators = (view: View): string[] =>
  view
    .all<{ holder: string }>(
      `${HOLDER_TABLES.map((table) => `SELECT holder FROM ${table} WHERE kind = 'admin'`).join(' UNION ')} ORDER BY 1`,
    )
    .map(({ holder }) => holder);

export function forgetLocalAdministrator(tx: Tx, name: string, keepsPasskeys: boolean): void {
  for (const table of HOLDER_TABLES)
    if (table !== 'auth_passkeys' || !keepsPasskeys) tx.run(`DELETE FROM ${table} WHERE kind = 'admin' AND holder = ?`, name);
}
