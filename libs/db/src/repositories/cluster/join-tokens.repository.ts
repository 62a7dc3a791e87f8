import type { Tx, View } from '../../store/store.js';

/** With which one machine becomes a member, once. */
export interface JoinToken {
  /** Of the member-to-be. */
  readonly name: string;
  /** The operation that shows it, on every member. */
  readonly operation: string;
  /** To be opened with the cluster's private key. */
  readonly sealedSecret: string;
  readonly addresses: readonly string[];
  readonly expiresAt: string;
  readonly createdAt: string;
  /** Fingerprint of the server certificate that was introduced with it; empty: none was. */
  readonly applicant: string;
}

interface Row {
  readonly name: string;
  readonly operation: string;
  readonly sealed_secret: string;
  readonly addresses: string;
  readonly expires_at: string;
  readonly created_at: string;
  readonly applicant: string;
}

const record = (row: Row): JoinToken => ({
  name: row.name,
  operation: row.operation,
  sealedSecret: row.sealed_secret,
  addresses: JSON.parse(row.addresses) as string[],
  expiresAt: row.expires_at,
  createdAt: row.created_at,
  applicant: row.applicant,
});

export const listJoinTokens = (view: View): JoinToken[] => view.all<Row>('SELECT * FROM nodes_tokens ORDER BY name').map(record);

export function findJoinToken(view: View, secretHash: string): JoinToken | undefined {
  const row = view.get<Row>('SELECT * FROM nodes_tokens WHERE secret_hash = ?', secretHash);
  return row === undefined ? undefined : record(row);
}

/** The one that a certificate was introduced with. */
export function findJoinTokenOf(view: View, applicant: string): JoinToken | undefined {
  const row = view.get<Row>("SELECT * FROM nodes_tokens WHERE applicant = ? AND applicant <> '' ORDER BY id DESC", applicant);
  return row === undefined ? undefined : record(row);
}

/** A member-to-be has one token: a new one takes the place of the old. */
export function putJoinToken(tx: Tx, token: JoinToken, secretHash: string): void {
  deleteJoinTokensOf(tx, token.name);
  tx.run(
    'INSERT INTO nodes_tokens (name, operation, sealed_secret, secret_hash, addresses, expires_at, created_at) VALUES (?, ?, ?, ?, ?, ?, ?)',
    token.name,
    token.operation,
    token.sealedSecret,
    secretHash,
    JSON.stringify(token.addresses),
    token.expiresAt,
    token.createdAt,
  );
}

/** The holder of that certificate is the one whom the token is for. */
export const setApplicant = (tx: Tx, { name }: JoinToken, applicant: string): void =>
  void tx.run('UPDATE nodes_tokens SET applicant = ? WHERE name = ?', applicant, name);

export const deleteJoinToken = (tx: Tx, { operation }: Pick<JoinToken, 'operation'>): void =>
  void tx.run('DELETE FROM nodes_tokens WHERE operation = ?', operation);

/** The member is there: nobody else becomes it. */
export const deleteJoinTokensOf = (tx: Tx, name: string): void => void tx.run('DELETE FROM nodes_tokens WHERE name = ?', name);
