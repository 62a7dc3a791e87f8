import type { ConfigMap } from '@incus/api/values/config-map.js';
import { config } from '../entities/all.js';
import { remembered } from '../store/remembered.js';
import type { Tx, View } from '../store/store.js';

/** The cluster-wide part of the server configuration. */
export const readServerConfig = (view: View): ConfigMap =>
  Object.fromEntries(
    view.all<{ key: string; value: string | null }>('SELECT key, value FROM config ORDER BY key').map((row) => [row.key, row.value ?? '']),
  );
/** As this replica has it: for what every request asks. */
export const serverConfigNow = remembered(readServerConfig);

/** An empty value removes a key. */
export async function writeServerConfig(tx: Tx, changes: ConfigMap): Promise<void> {
  for (const [key, value] of Object.entries(changes)) {
    await tx.manager.delete(config, { key });
    if (value !== '') await tx.manager.insert(config, { id: tx.nextId('config'), key, value });
  }
}
