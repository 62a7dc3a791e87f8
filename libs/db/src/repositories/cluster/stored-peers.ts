import { existsSync } from 'node:fs';
import type { LogPeer } from '@incus/cluster/ports/replicated-log.js';
import { type FormerNode, listFormerNodes } from './former-nodes.repository.js';
import { Connection } from '../../sqlite/connection.js';
import type { View } from '../../store/store.types.js';

/**
 * The other members as the replica last knew them: whom the log asks first, before the replica can follow it.
 * None where there is no replica, or none that can be read.
 */
export const storedPeers = (path: string): LogPeer[] =>
  inReplica(path, (view) => view.all<LogPeer>('SELECT member AS id, raft_address AS address, fingerprint FROM nodes_identities'));

/** Who was a member once, likewise. */
export const storedFormerNodes = (path: string): FormerNode[] => inReplica(path, listFormerNodes);

function inReplica<T>(path: string, read: (view: Pick<View, 'all'>) => T[]): T[] {
  if (!existsSync(path)) return [];
  let connection: Connection | undefined;
  try {
    connection = Connection.open(path, { readonly: true });
    return read(connection);
  } catch {
    // A file that is no replica is found out, and put aside, by whoever opens it to write.
    return [];
  } finally {
    connection?.close();
  }
}
