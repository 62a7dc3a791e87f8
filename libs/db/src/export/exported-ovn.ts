import type Database from 'better-sqlite3';
import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';

const KEY = 'network.ovn.northbound_connection';
/** A valid address at which no server listens. */
const DETACHED = 'unix:/nonexistent/detached-by-restore-database';

/** How an exported database uses OVN. */
export interface ExportedOvn {
  /** Undefined: the default address. */
  readonly northbound: string | undefined;
}

/** @returns Undefined if it has no OVN networks, or is detached. */
export function ovnIn(database: Database.Database): ExportedOvn | undefined {
  const northbound = database.prepare('SELECT value FROM config WHERE key = ?').pluck().get(KEY) as string | undefined;
  const types = database.prepare('SELECT DISTINCT type FROM networks').pluck().all() as number[];
  const hasNetworks = types.includes(INCUS_NETWORK_TYPES.ovn.code);
  return hasNetworks && northbound !== DETACHED ? { northbound } : undefined;
}

/** A daemon with this database reaches no northbound database until the operator sets the address again. */
export function detachOvn(database: Database.Database): void {
  database.prepare('DELETE FROM config WHERE key = ?').run(KEY);
  database.prepare('INSERT INTO config (key, value) VALUES (?, ?)').run(KEY, DETACHED);
}
