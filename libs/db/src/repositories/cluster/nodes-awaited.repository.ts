/** A member has a row while healing waits for it after a cold start. The leader keeps the rows. See docs/decisions/0094-cold-starts.md. */
import type { Tx, View } from '../../store/store.js';

/** The time is only shown: the leader ends the wait by its monotonic clock. */
export const findAwaitedUntil = (view: View, nodeId: number): string | undefined =>
  view.get<{ at: string }>('SELECT ends_at AS at FROM nodes_awaited WHERE node_id = ?', nodeId)?.at;

/** @param endsAt Undefined ends the wait. */
export function setAwaited(tx: Tx, nodeId: number, endsAt: string | undefined): void {
  tx.run('DELETE FROM nodes_awaited WHERE node_id = ?', nodeId);
  if (endsAt !== undefined) tx.run('INSERT INTO nodes_awaited (node_id, ends_at) VALUES (?, ?)', nodeId, endsAt);
}
