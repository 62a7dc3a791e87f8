/** Members that a quorum recovery has given up, and that get a new place in the log if they return. */
import type { Tx, View } from '../../store/store.js';
import { hasTable } from '../core/has-table.js';
import { findNodeOfMember, type NodeIdentity } from './nodes.repository.js';

/** The log of the recovered member, as `RecoveryPoint` of the cluster library describes it. */
export interface Recovered {
  readonly by: string;
  readonly last: { readonly index: number; readonly term: number };
  readonly commit: number;
}

export interface Survivor {
  readonly nodeId: number;
  /** With the ID of its old log. */
  readonly identity: NodeIdentity;
  readonly recovered: Recovered;
}

/** For offline commands, which can meet the database of a release before 0.5.0. */
export const storesSurvivors = (view: View): boolean => hasTable(view, 'nodes_survivors');

/** Call before their identities are forgotten. */
export function awaitSurvivors(tx: Tx, members: readonly string[], { by, last, commit }: Recovered): void {
  for (const member of members) {
    const node = findNodeOfMember(tx, member);
    if (node?.identity === undefined || node.state === 'pending') continue;
    const { raftAddress, fingerprint, certificate } = node.identity;
    forgetSurvivor(tx, node.id);
    tx.run(
      `INSERT INTO nodes_survivors (node_id, member, raft_address, fingerprint, certificate, recovered_by, last_index, last_term, commit_index)
       VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
      ...[node.id, member, raftAddress, fingerprint, certificate, by, last.index, last.term, commit],
    );
  }
}

interface Row extends NodeIdentity {
  readonly nodeId: number;
  readonly by: string;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly commitIndex: number;
}

export function listSurvivors(view: View): Survivor[] {
  const rows = view.all<Row>(
    `SELECT node_id AS nodeId, member, raft_address AS raftAddress, fingerprint, certificate, recovered_by AS "by", last_index AS lastIndex,
     last_term AS lastTerm, commit_index AS commitIndex FROM nodes_survivors ORDER BY node_id`,
  );
  return rows.map(({ nodeId, by, lastIndex, lastTerm, commitIndex, ...identity }) => ({
    nodeId,
    identity,
    recovered: { by, last: { index: lastIndex, term: lastTerm }, commit: commitIndex },
  }));
}

export const forgetSurvivor = (tx: Tx, nodeId: number): void => void tx.run('DELETE FROM nodes_survivors WHERE node_id = ?', nodeId);
