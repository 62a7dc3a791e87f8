import { connect } from 'node:net';
import { LocalStore } from '@incus/db/local/local-store.js';
import { storedActivation } from '@incus/db/store/stored-activation.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { clock } from '../core/clock.js';
import type { Settings } from '../core/config/settings.js';

/**
 * `incusd activateifneeded`, for init systems that own the socket: connects to it, and so has the daemon started, only if the
 * daemon has something to do. Reads what the daemon left; starts nothing itself.
 */
export async function activateIfNeeded(paths: Settings['paths'], tell: (line: string) => void): Promise<void> {
  const reason = reasonToRun(paths, tell);
  if (reason === undefined) return;
  tell(`Daemon has ${reason}, activating...`);
  await new Promise<void>((resolve, reject) => {
    const socket = connect(paths.socket);
    socket.once('connect', () => {
      socket.end();
      resolve();
    });
    socket.once('error', reject);
  });
}

function reasonToRun(paths: Settings['paths'], tell: (line: string) => void): string | undefined {
  if (!existsSync(paths.localDatabase)) {
    tell('No local database, so no need to start the daemon now');
    return undefined;
  }
  const local = LocalStore.open(paths.localDatabase, clock.nowMs());
  try {
    const config = local.config();
    if ((config['core.https_address'] ?? '') !== '') return 'core.https_address set';
    if ((config['core.storage_buckets_address'] ?? '') !== '') return 'core.storage_buckets_address set';
    // Others count on its part of the database.
    if (local.logPlace().listen !== '') return 'cluster.https_address set';
  } finally {
    local.close();
  }
  const reason = storedActivation(paths.database);
  if (reason === undefined) tell('No need to start the daemon now');
  return reason;
}
