import { conflict, invalid } from '@incus/base/fault.js';
import type { Tx, View } from '../../store/store.js';
import { HAS_ITS_CERTIFICATE, type Holder, HOLDER_COLUMNS, holderValues } from './auth-holders.js';

/** For each holder. */
const PASSKEYS_MAX = 20;

export interface AuthPasskeyRecord extends Holder {
  readonly id: number;
  readonly uuid: string;
  readonly name: string;
  /** Where it was registered, such as `https://incus.example.org:8443`. */
  readonly origin: string;
  /** The credential ID and the COSE key of WebAuthn, in base64url. */
  readonly credential: string;
  readonly publicKey: string;
  readonly counter: number;
  readonly createdAt: string;
  readonly lastUsedAt: string | null;
}

const SELECT = `SELECT id, uuid, ${HOLDER_COLUMNS}, name, origin, credential, public_key AS publicKey, counter, created_at AS createdAt,
  last_used_at AS lastUsedAt FROM auth_passkeys WHERE ${HAS_ITS_CERTIFICATE}`;

/** Oldest first. */
export const listAuthPasskeys = (view: View): AuthPasskeyRecord[] => view.all(`${SELECT} ORDER BY created_at, id`);

export const passkeysOf = (view: View, { kind, holder }: Holder): AuthPasskeyRecord[] =>
  view.all(`${SELECT} AND kind = ? AND holder = ? ORDER BY created_at, id`, kind, holder);

export const findAuthPasskey = (view: View, column: 'uuid' | 'credential', value: string): AuthPasskeyRecord | undefined =>
  view.get(`${SELECT} AND ${column} = ?`, value);

/** @throws Fault `conflict` for a credential that is registered, `invalid` if the holder has too many */
export function insertAuthPasskey(tx: Tx, passkey: Omit<AuthPasskeyRecord, 'id' | 'lastUsedAt'>): void {
  tx.run(`DELETE FROM auth_passkeys WHERE NOT ${HAS_ITS_CERTIFICATE}`);
  if (findAuthPasskey(tx, 'credential', passkey.credential) !== undefined) throw conflict('This passkey is already registered');
  if (passkeysOf(tx, passkey).length >= PASSKEYS_MAX) throw invalid(`An identity can have ${PASSKEYS_MAX} passkeys. Delete one first`);
  tx.run(
    `INSERT INTO auth_passkeys (id, uuid, kind, holder, certificate_id, name, origin, credential, public_key, counter, created_at)
      VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    ...[tx.nextId('auth_passkeys'), passkey.uuid, ...holderValues(passkey), passkey.name, passkey.origin, passkey.credential],
    ...[passkey.publicKey, passkey.counter, passkey.createdAt],
  );
}

export const recordAuthPasskeyUse = (tx: Tx, id: number, counter: number, at: string): void =>
  void tx.run('UPDATE auth_passkeys SET counter = ?, last_used_at = ? WHERE id = ?', counter, at, id);

/** Also deletes the logins that came from it. */
export const deleteAuthPasskey = (tx: Tx, id: number): void => void tx.run('DELETE FROM auth_passkeys WHERE id = ?', id);

/** @param keptUntil When no member accepts the challenge any more. @returns False if it was used before. */
export function useChallenge(tx: Tx, challenge: string, keptUntil: string): boolean {
  if (tx.get('SELECT 1 FROM auth_used_challenges WHERE challenge = ?', challenge) !== undefined) return false;
  tx.run('INSERT INTO auth_used_challenges (challenge, expires_at) VALUES (?, ?)', challenge, keptUntil);
  return true;
}
