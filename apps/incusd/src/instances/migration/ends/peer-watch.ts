import { Fault } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Peers } from '../../../core/member/peers.js';
import type { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';

/** A short outage does not abort a transfer, which would have to start from the beginning. */
const PATIENCE = { silentMs: 30_000, waitedMs: 30_000 };

/** Aborts a connection when the member at its other end has been silent for too long. @returns How to stop watching. */
export function watchPeer(peers: Pick<Peers, 'waitFor'>, node: NodeRecord, channel: WebSocketChannel): () => void {
  return peers.waitFor(node, PATIENCE, () => channel.abort(new Fault('unavailable', `Cluster member "${node.name}" does not respond`)));
}
