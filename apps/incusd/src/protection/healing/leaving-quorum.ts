import { nodesInShutdown } from '@incus/db/repositories/cluster/nodes-shutdowns.repository.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { nodesInRestart } from '@incus/db/repositories/cluster/nodes-restarts.repository.js';
import { keepsQuorumWithout } from '../../core/member/fault-tolerance.js';

/** The IDs of the members whose host or daemon stops, if the quorum ends with them. The others then give up their leases in time. */
export function takingQuorumAlong(store: Store): number[] {
  const down = store.readNow((view) => [...nodesInShutdown(view), ...nodesInRestart(view)]);
  if (down.length === 0) return [];
  const [status, nodes] = [store.log.status(), nodesNow(store)];
  const heard = new Set(status.members.flatMap(({ id, reachable }) => (reachable ? [id] : [])));
  const leaving = nodes.filter(({ id, identity }) => down.includes(id) && heard.has(identity?.member ?? '')).map(({ id }) => id);
  return keepsQuorumWithout(status, nodes, leaving) ? [] : leaving;
}
