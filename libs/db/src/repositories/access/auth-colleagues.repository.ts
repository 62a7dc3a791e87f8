/** Users `user/NAME` with whom a project was shared, and their own ways in (decision 147). */
import type { Tx, View } from '../../store/store.js';
import { type Holder, HOLDER_TABLES } from './auth-holders.js';

export interface Colleague {
  readonly id: number;
  readonly name: string;
}

/** A client certificate, or the trust token that will add one. */
export type ColleagueClient = { readonly certificateId: number } | { readonly tokenId: number };

const WITH_CLIENTS = 'auth_colleagues u JOIN auth_colleagues_clients k ON k.colleague_id = u.id';

function select(view: View, rest: string, ...values: readonly (string | number)[]): Colleague[] {
  return view.all<Colleague>(`SELECT u.id, u.name FROM ${rest} ORDER BY u.name`, ...values);
}

export const listColleagues = (view: View): Colleague[] => select(view, 'auth_colleagues u');

export const findColleague = (view: View, name: string): Colleague | undefined =>
  select(view, 'auth_colleagues u WHERE u.name = ?', name)[0];

const OPERATORS = `SELECT m.name FROM auth_groups_members m JOIN auth_groups_roles r ON r.group_id = m.group_id
  WHERE m.kind = 'user' AND r.type = 'project' AND r.role = 'operator'`;

export const listColleaguesWithoutProject = (view: View): Colleague[] =>
  select(view, `auth_colleagues u WHERE u.name NOT IN (${OPERATORS})`);

/** The colleague that a login belongs to, directly or through a client certificate. */
export function colleagueOf(view: View, { kind, holder, certificateId }: Holder): Colleague | undefined {
  if (certificateId !== null) return select(view, `${WITH_CLIENTS} WHERE k.certificate_id = ?`, certificateId)[0];
  return kind === 'user' ? findColleague(view, holder) : undefined;
}

export const colleagueOfToken = (view: View, secretHash: string): Colleague | undefined =>
  select(view, `${WITH_CLIENTS} JOIN certificates_tokens t ON t.id = k.token_id WHERE t.secret_hash = ?`, secretHash)[0];

export function addColleague(tx: Tx, name: string): void {
  if (findColleague(tx, name) === undefined)
    tx.run('INSERT INTO auth_colleagues (id, name) VALUES (?, ?)', tx.nextId('auth_colleagues'), name);
}

/** Also deletes its recovery codes, links, logins and passkeys. */
export function deleteColleague(tx: Tx, { id, name }: Colleague): void {
  for (const table of HOLDER_TABLES) tx.run(`DELETE FROM ${table} WHERE kind = 'user' AND holder = ?`, name);
  tx.run('DELETE FROM auth_colleagues WHERE id = ?', id);
}

export function addColleagueClient(tx: Tx, { id }: Colleague, client: ColleagueClient): void {
  const [column, value] = 'tokenId' in client ? ['token_id', client.tokenId] : ['certificate_id', client.certificateId];
  tx.run(`INSERT INTO auth_colleagues_clients (colleague_id, ${column}) VALUES (?, ?)`, id, value);
}

/** The names of the owners, by the fingerprints of their certificates. */
export function certificateOwners(view: View): ReadonlyMap<string, string> {
  const sql = `SELECT c.fingerprint, u.name FROM ${WITH_CLIENTS} JOIN certificates c ON c.id = k.certificate_id ORDER BY k.id`;
  return new Map(view.all<{ fingerprint: string; name: string }>(sql).map(({ fingerprint, name }) => [fingerprint, name]));
}

export const certificatesOfColleague = (view: View, { name }: Colleague): string[] =>
  [...certificateOwners(view)].flatMap(([fingerprint, owner]) => (owner === name ? fingerprint : []));

export const tokensOfColleague = (view: View, { id }: Colleague): number[] =>
  view
    .all<{ id: number }>('SELECT token_id AS id FROM auth_colleagues_clients WHERE colleague_id = ? AND token_id NOT NULL ORDER BY 1', id)
    .map((row) => row.id);

export const countRecoveryCodes = (view: View, { id }: Colleague): number =>
  view.get<{ count: number }>('SELECT count(*) AS count FROM auth_recovery_codes WHERE colleague_id = ?', id)?.count ?? 0;

export function replaceRecoveryCodes(tx: Tx, { id }: Colleague, hashes: readonly string[]): void {
  tx.run('DELETE FROM auth_recovery_codes WHERE colleague_id = ?', id);
  for (const hash of hashes) tx.run('INSERT INTO auth_recovery_codes (colleague_id, code_hash) VALUES (?, ?)', id, hash);
}

export const colleagueOfRecoveryCode = (view: View, hash: string): Colleague | undefined =>
  select(view, 'auth_colleagues u JOIN auth_recovery_codes r ON r.colleague_id = u.id WHERE r.code_hash = ?', hash)[0];

export const deleteRecoveryCode = (tx: Tx, hash: string): void => void tx.run('DELETE FROM auth_recovery_codes WHERE code_hash = ?', hash);
