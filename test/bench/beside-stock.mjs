import { existsSync } from 'node:fs';
import { stockClient70, stockDaemon70, stockIncus, stockVariables } from '../../tools/debian.mjs';
import { cache } from '../../tools/test/place.mjs';
import { runBundled } from '../harness/bundled.mjs';

/**
 * Runs a benchmark with the stock programs that the environment names, else those installed, else those that the tests keep.
 * @param {string} entry
 */
export async function runBesideStock(entry) {
  const { env } = process;
  if (env.INCUS_STOCK_DAEMON === undefined && !existsSync('/usr/libexec/incus/incusd'))
    Object.assign(env, stockVariables(stockIncus(cache)));
  env.INCUS_STOCK_CLIENT_70 ??= stockClient70(cache) ?? '';
  env.INCUS_STOCK_DAEMON_70 ??= stockDaemon70(cache) ?? '';
  await runBundled(entry);
}
