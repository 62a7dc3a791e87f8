import type { Tx, View } from '../../store/store.js';

export interface AcmeAccountRecord {
  /** A digest of CA, e-mail address and binding. */
  readonly name: string;
  readonly key: string;
  /** Of the key, by RFC 7638. It is public. */
  readonly thumbprint: string;
  /** lego's `account.json`. Empty until the CA knows the key. */
  readonly registration: string;
}

export const findAcmeAccount = (view: View): AcmeAccountRecord | undefined =>
  view.get('SELECT name, key, thumbprint, registration FROM acme_account');

export function putAcmeAccount(tx: Tx, { name, key, thumbprint, registration }: AcmeAccountRecord): void {
  tx.run('DELETE FROM acme_account');
  tx.run('INSERT INTO acme_account (id, name, key, thumbprint, registration) VALUES (1, ?, ?, ?, ?)', name, key, thumbprint, registration);
}
