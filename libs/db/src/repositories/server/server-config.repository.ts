import { ServerConfigValues } from '@incus/api/server/server-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { remembered } from '../../store/remembered.js';
import type { Tx, View } from '../../store/store.js';

/** A row of the table that is no setting: clients neither see nor change it. */
const MAC_SEED = 'volatile.mac_seed';

/** The cluster-wide part of the server configuration. */
export const readServerConfig = (view: View): ConfigMap =>
  Object.fromEntries(
    view
      .all<{ key: string; value: string | null }>('SELECT key, value FROM config WHERE key <> ? ORDER BY key', MAC_SEED)
      .map((row) => [row.key, row.value ?? '']),
  );
/** As this replica has it: for what every request asks. */
export const serverConfigNow = remembered(readServerConfig);

/** The same with types and defaults, and without the keys of a single member. */
export const readSettings = (view: View): ServerConfigValues => new ServerConfigValues(readServerConfig(view));
export const globalConfigNow = remembered(readSettings);

/** An empty value removes a key. */
export function patchServerConfig(tx: Tx, changes: ConfigMap): void {
  for (const [key, value] of Object.entries(changes)) {
    tx.run('DELETE FROM config WHERE key = ?', key);
    if (value !== '') tx.run('INSERT INTO config (id, key, value) VALUES (?, ?, ?)', tx.nextId('config'), key, value);
  }
}

export const writeServerConfig = async (tx: Tx, changes: ConfigMap): Promise<void> => patchServerConfig(tx, changes);

/** What the MAC addresses of bridges and routers derive from. Undefined: the fingerprint of the certificate that clients see. */
export const findMacSeed = (view: View): string | undefined =>
  view.get<{ value: string }>('SELECT value FROM config WHERE key = ?', MAC_SEED)?.value;

/** The first seed stays. */
export async function pinMacSeed(tx: Tx, seed: string): Promise<void> {
  if (findMacSeed(tx) === undefined) await writeServerConfig(tx, { [MAC_SEED]: seed });
}
