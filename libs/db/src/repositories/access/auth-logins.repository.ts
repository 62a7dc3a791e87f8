import { invalid } from '@incus/base/fault.js';
import type { ConfirmedMs } from '@incus/base/clock.js';
import type { SqlValue } from '../../sqlite/connection.js';
import type { Tx, View } from '../../store/store.js';
import { HAS_ITS_CERTIFICATE, type Holder, HOLDER_COLUMNS, holderValues } from './auth-holders.js';

/** For each holder. A further one replaces the oldest. */
export const LOGINS_MAX = 100;
export const LINKS_MAX = 20;

/** The login of a browser. Hashes are hexadecimal SHA-256, times are ISO texts. */
export interface AuthLoginRecord extends Holder {
  readonly id: number;
  readonly uuid: string;
  readonly method: 'link' | 'passkey' | 'recovery-code';
  /** It ends when this passkey is deleted. */
  readonly passkeyId: number | null;
  /** The login that created its link. It ends with that one. */
  readonly parentId: number | null;
  /** Its link had an explicit expiry, so it may not register a passkey. */
  readonly isTemporary: boolean;
  readonly proofHash: string;
  readonly cookieHash: string;
  readonly address: string;
  readonly userAgent: string;
  readonly createdAt: string;
  readonly expiresAt: string;
}

type Row<T> = Omit<T, 'isTemporary'> & { readonly isTemporary: number };

const SELECT = `SELECT id, uuid, ${HOLDER_COLUMNS}, method, passkey_id AS passkeyId, parent_id AS parentId, is_temporary AS isTemporary,
  proof_hash AS proofHash, cookie_hash AS cookieHash, address, user_agent AS userAgent, created_at AS createdAt, expires_at AS expiresAt
  FROM auth_logins WHERE ${HAS_ITS_CERTIFICATE} AND expires_at > ?`;

const logins = (view: View, sql: string, ...params: SqlValue[]): AuthLoginRecord[] =>
  view.all<Row<AuthLoginRecord>>(sql, ...params).map((row) => ({ ...row, isTemporary: row.isTemporary === 1 }));

/** The valid logins, oldest first. */
export const listAuthLogins = (view: View, now: string): AuthLoginRecord[] => logins(view, `${SELECT} ORDER BY created_at, id`, now);

/** @returns Undefined also for a login that is no longer valid. */
export const findAuthLogin = (
  view: View,
  now: string,
  column: 'id' | 'uuid' | 'proof_hash',
  value: SqlValue,
): AuthLoginRecord | undefined => logins(view, `${SELECT} AND ${column} = ?`, now, value)[0];

/** Deletes the logins, links and used challenges that nobody accepts any more. */
export function pruneAuthLogins(tx: Tx, nowMs: ConfirmedMs): void {
  const now = new Date(nowMs).toISOString();
  tx.run(`DELETE FROM auth_logins WHERE expires_at <= ? OR NOT ${HAS_ITS_CERTIFICATE}`, now);
  tx.run('DELETE FROM auth_login_links WHERE expires_at <= ?', now);
  tx.run('DELETE FROM auth_used_challenges WHERE expires_at <= ?', now);
}

export function insertAuthLogin(tx: Tx, login: Omit<AuthLoginRecord, 'id'>): void {
  tx.run(
    `INSERT INTO auth_logins (id, uuid, kind, holder, certificate_id, method, passkey_id, parent_id, is_temporary, proof_hash, cookie_hash,
      address, user_agent, created_at, expires_at) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    ...[tx.nextId('auth_logins'), login.uuid, ...holderValues(login), login.method, login.passkeyId, login.parentId],
    ...[Number(login.isTemporary), login.proofHash, login.cookieHash, login.address, login.userAgent, login.createdAt, login.expiresAt],
  );
  // Deleting a login that the new one came from would delete the new one too.
  const lineage: number[] = [];
  const parentOf = (id: number): number | null =>
    tx.get<{ id: number | null }>('SELECT parent_id AS id FROM auth_logins WHERE id = ?', id)?.id ?? null;
  for (let id = login.parentId; id !== null; id = parentOf(id)) lineage.push(id);
  if (lineage.length >= LOGINS_MAX)
    throw invalid(`This link continues a chain of ${LOGINS_MAX} logins. Create one with "incus auth login-link"`);
  const all = tx.all<{ id: number }>(
    'SELECT id FROM auth_logins WHERE kind = ? AND holder = ? ORDER BY created_at DESC, id DESC',
    login.kind,
    login.holder,
  );
  for (const { id } of all.filter((row) => !lineage.includes(row.id)).slice(LOGINS_MAX - lineage.length)) deleteAuthLogin(tx, id);
}

export const setAuthLoginExpiry = (tx: Tx, id: number, expiresAt: string): void =>
  void tx.run('UPDATE auth_logins SET expires_at = ? WHERE id = ?', expiresAt, id);

/** Also deletes its links, and the logins that came from them. */
export function deleteAuthLogin(tx: Tx, id: number): void {
  tx.run('DELETE FROM auth_logins WHERE id = ?', id);
  for (const child of tx.all<{ id: number }>('SELECT id FROM auth_logins WHERE parent_id = ? ORDER BY id', id))
    deleteAuthLogin(tx, child.id);
}

/** A link that has not been used. */
export interface AuthLoginLinkRecord extends Holder, Pick<AuthLoginRecord, 'isTemporary'> {
  readonly tokenHash: string;
  /** Set if a login created the link for its own identity. */
  readonly loginId: number | null;
  /** Of the login that it gives. */
  readonly lifetimeMs: number;
  readonly expiresAt: string;
}

/** @returns Also a link that has expired. */
export function findAuthLoginLink(view: View, tokenHash: string): AuthLoginLinkRecord | undefined {
  const row = view.get<Row<AuthLoginLinkRecord>>(
    `SELECT token_hash AS tokenHash, ${HOLDER_COLUMNS}, login_id AS loginId, lifetime_ms AS lifetimeMs, is_temporary AS isTemporary,
      expires_at AS expiresAt FROM auth_login_links WHERE token_hash = ? AND ${HAS_ITS_CERTIFICATE}`,
    tokenHash,
  );
  return row && { ...row, isTemporary: row.isTemporary === 1 };
}

export function insertAuthLoginLink(tx: Tx, link: AuthLoginLinkRecord): void {
  const surplus = `SELECT token_hash AS hash FROM auth_login_links WHERE kind = ? AND holder = ?
    ORDER BY expires_at DESC, token_hash LIMIT -1 OFFSET ?`;
  for (const { hash } of tx.all<{ hash: string }>(surplus, link.kind, link.holder, LINKS_MAX - 1)) deleteAuthLoginLink(tx, hash);
  tx.run(
    `INSERT INTO auth_login_links (token_hash, kind, holder, certificate_id, login_id, lifetime_ms, is_temporary, expires_at)
      VALUES (?, ?, ?, ?, ?, ?, ?, ?)`,
    ...[link.tokenHash, ...holderValues(link), link.loginId, link.lifetimeMs, Number(link.isTemporary), link.expiresAt],
  );
}

export const deleteAuthLoginLink = (tx: Tx, tokenHash: string): void =>
  void tx.run('DELETE FROM auth_login_links WHERE token_hash = ?', tokenHash);
