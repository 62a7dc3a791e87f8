import { quote } from '@incus/api/values/go-text.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Peers } from '../../core/member/peers.js';

/** A task needs them all: an absent member has replicas and volumes that it cannot reach, and a vote that a smaller cluster may need. */
export const absenceObstacles = (peers: Peers, members: readonly NodeRecord[]): string[] =>
  members
    .filter((node) => node.state !== 'pending' && !peers.isReachable(node))
    .map(({ name }) => `Cluster member ${quote(name)} cannot be reached. Start it, or remove it`);
