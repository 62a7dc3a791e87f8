import type { Migration } from './migrate.js';

const ID = 'id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL';
const HOLDER = 'kind TEXT NOT NULL, holder TEXT NOT NULL, certificate_id INTEGER';
const ref = (column: string, table: string): string => `FOREIGN KEY (${column}) REFERENCES ${table} (id) ON DELETE CASCADE`;
const CERTIFICATE = ref('certificate_id', 'certificates');

/** Logins of browsers, and the links and passkeys that they come from. Secrets are stored as hashes. Part of release 0.2.0. */
export const migration: Migration = {
  version: 20,
  sql: `
  CREATE TABLE auth_passkeys (${ID}, uuid TEXT NOT NULL, ${HOLDER}, name TEXT NOT NULL, origin TEXT NOT NULL, credential TEXT NOT NULL,
    public_key TEXT NOT NULL, counter INTEGER NOT NULL, created_at DATETIME NOT NULL, last_used_at DATETIME, UNIQUE (uuid),
    UNIQUE (credential), ${CERTIFICATE});
  CREATE TABLE auth_used_challenges (${ID}, challenge TEXT NOT NULL, expires_at DATETIME NOT NULL, UNIQUE (challenge));
  CREATE TABLE auth_logins (${ID}, uuid TEXT NOT NULL, ${HOLDER}, method TEXT NOT NULL, passkey_id INTEGER, parent_id INTEGER,
    is_temporary INTEGER NOT NULL, proof_hash TEXT NOT NULL, cookie_hash TEXT NOT NULL, address TEXT NOT NULL, user_agent TEXT NOT NULL,
    created_at DATETIME NOT NULL, expires_at DATETIME NOT NULL, UNIQUE (uuid), UNIQUE (proof_hash), ${CERTIFICATE},
    ${ref('passkey_id', 'auth_passkeys')});
  CREATE INDEX auth_logins_parent_id_idx ON auth_logins (parent_id);
  CREATE TABLE auth_login_links (${ID}, token_hash TEXT NOT NULL, ${HOLDER}, login_id INTEGER, lifetime_ms INTEGER NOT NULL,
    is_temporary INTEGER NOT NULL, expires_at DATETIME NOT NULL, UNIQUE (token_hash), ${CERTIFICATE}, ${ref('login_id', 'auth_logins')});
  `,
};
