/** Where the members listen for metrics. `core.metrics_address` itself is in each member's own database. */
import type { Tx, View } from '../../store/store.js';

/** By the ID of the member. The host part may be a wildcard. */
export function metricsAddresses(view: View): ReadonlyMap<number, string> {
  const rows = view.all<{ id: number; address: string }>('SELECT node_id AS id, address FROM nodes_metrics_addresses');
  return new Map(rows.map(({ id, address }) => [id, address]));
}

export function setMetricsAddress(tx: Tx, nodeId: number, address: string | undefined): void {
  tx.run('DELETE FROM nodes_metrics_addresses WHERE node_id = ?', nodeId);
  if (address !== undefined) tx.run('INSERT INTO nodes_metrics_addresses (node_id, address) VALUES (?, ?)', nodeId, address);
}
