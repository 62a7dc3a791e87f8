/**
 * A time before which a member last renewed its lease. The leader keeps it in the near future, so after a power cut of the site it says
 * when that began. There are rows only while replication is in use.
 */
import { POLICY_TABLE } from '../stacks/stack-policy.repository.js';
import { REPLICATION_MAX_AGE, REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationMaxAgeMs } from '@incus/api/instances/replication-config.js';
import type { Tx, View } from '../../store/store.js';
import { findLeaseMs } from './nodes-leases.repository.js';

export const findRenewalLimitMs = (view: View, nodeId: number): number | undefined =>
  view.get<{ ms: number }>('SELECT before_ms AS ms FROM nodes_renewals WHERE node_id = ?', nodeId)?.ms;

export function setRenewalLimit(tx: Tx, nodeId: number, beforeMs: number | undefined): void {
  tx.run('DELETE FROM nodes_renewals WHERE node_id = ?', nodeId);
  if (beforeMs !== undefined) tx.run('INSERT INTO nodes_renewals (node_id, before_ms) VALUES (?, ?)', nodeId, Math.ceil(beforeMs));
}

/**
 * The member's leased instances have written nothing after this time. Infinite if that is unknown.
 * @param copiedMs When it last made a copy. A limit before that is wrong, as after a step of a clock.
 */
export function leaseEndedByMs(view: View, nodeId: number, copiedMs: number): number {
  const limitMs = findRenewalLimitMs(view, nodeId) ?? Infinity;
  return limitMs < copiedMs ? Infinity : limitMs + (findLeaseMs(view, nodeId) ?? Infinity);
}

/** Of all instances, stacks and profiles. The shortest default stands for those without the key. Infinite if nothing is replicated. */
export function shortestMaxAgeMs(view: View): number {
  const tables = ['instances_config', 'profiles_config', POLICY_TABLE];
  const rows = tables.flatMap((table) =>
    view.all<{ key: string; value: string }>(
      `SELECT DISTINCT key, value FROM ${table} WHERE key IN (?, ?)`,
      REPLICATION_MAX_AGE,
      REPLICATION_MEMBERS,
    ),
  );
  return Math.min(...rows.map(({ key, value }) => replicationMaxAgeMs({ [key]: value })));
}
