import { existsSync } from 'node:fs';
import { Connection } from '../sqlite/connection.js';
import type { SourceDatabase } from './source-database.js';

/** A member of the source's cluster, and of ours. */
export interface PlannedMember {
  readonly nodeId: number;
  readonly name: string;
  /** `host:port` of its API. */
  readonly address: string;
  /** Its id in our log. */
  readonly member: string;
  readonly raftAddress: string;
  readonly fingerprint: string;
  readonly certificate: string;
}

/** Each member starts with this key and removes it when its instances run. Until then its takeover may still fail. */
export const PENDING_KEY = 'user.lxd-to-incus';

export const sourceMembers = (source: SourceDatabase): { readonly id: number; readonly name: string; readonly address: string }[] =>
  source.all('SELECT id, name, address FROM nodes ORDER BY id');

export function writeMembers(taken: Connection, cluster: string, members: readonly PlannedMember[]): void {
  taken.run('UPDATE replica SET cluster = ?', cluster);
  taken.run('DELETE FROM certificates WHERE type = 2');
  for (const { nodeId, member, raftAddress, fingerprint, certificate } of members)
    taken.run(
      'INSERT INTO nodes_identities (node_id, member, raft_address, fingerprint, certificate) VALUES (?, ?, ?, ?, ?)',
      ...[nodeId, member, raftAddress, fingerprint, certificate],
    );
}

export function markPending(taken: Connection): void {
  taken.run("INSERT OR REPLACE INTO nodes_config (node_id, key, value) SELECT id, ?, 'pending' FROM nodes", PENDING_KEY);
}

/** For `POST /internal/sql` of our running daemon. */
export const clearPendingSql = (nodeId: number): string => `DELETE FROM nodes_config WHERE node_id = ${nodeId} AND key = '${PENDING_KEY}'`;

/** The cluster id in a database file of ours; empty if the file does not exist. */
export function clusterOf(database: string): string {
  if (!existsSync(database)) return '';
  const own = Connection.open(database, { readonly: true });
  try {
    return own.get<{ cluster: string }>('SELECT cluster FROM replica')?.cluster ?? '';
  } finally {
    own.close();
  }
}
