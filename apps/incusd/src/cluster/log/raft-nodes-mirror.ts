import { messageOf } from '@incus/base/fault.js';
import { type LocalStore, RAFT_ROLES, type RaftNode, type RaftRole } from '@incus/db/local/local-store.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isStalled } from '@incus/db/store/proposals.js';
import type { Log } from '../../core/log.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { everyRound } from '../../core/member/rounds.js';
import { standbysOf } from './voter-choice.js';

const EVERY_MS = 500;

/**
 * Copies the log's members and their addresses to the local database, for tools that run while the daemon is stopped. A member that is
 * still in the log but gone from the cluster database keeps its last entry, so that an operator can remove it by its address.
 */
export class RaftNodesMirror {
  private endRounds = (): void => undefined;
  private written = '';
  private failure = '';

  constructor(
    private readonly store: Store,
    private readonly local: LocalStore,
    private readonly thisMember: ThisMember,
    private readonly standbysMax: () => number,
    private readonly log: Log,
  ) {}

  start(): void {
    this.written = JSON.stringify(this.local.raftNodes());
    this.endRounds = everyRound(this.store, EVERY_MS, () => this.round());
    this.round();
  }

  /** Stores the current members, for use while this daemon is stopped. */
  stop(): void {
    this.endRounds();
    this.round();
  }

  private round(): void {
    try {
      const nodes = this.thisMember.isClustered ? this.nodes() : [];
      const text = JSON.stringify(nodes);
      // A stalled member loses its vote, and the write would block this thread.
      if (text === this.written || isStalled(this.store.log.status(), this.thisMember.logId)) return;
      this.local.replaceRaftNodes(nodes);
      this.written = text;
      this.failure = '';
    } catch (error) {
      // Once for each reason: a full disk may stay full for days.
      if (messageOf(error) === this.failure) return;
      this.failure = messageOf(error);
      this.log.warn({ err: error }, 'could not update the raft_nodes table');
    }
  }

  private nodes(): RaftNode[] {
    const status = this.store.log.status();
    const known = nodesNow(this.store);
    const standbys = standbysOf(status, this.standbysMax(), () => true);
    const roleOf = (id: string, kind: string): RaftRole => (kind === 'voter' ? 'voter' : standbys.has(id) ? 'stand-by' : 'spare');
    const rows = status.members.flatMap(({ id, kind }): RaftNode[] => {
      const role = roleOf(id, kind);
      const node = known.find((one) => one.identity?.member === id);
      if (node !== undefined) return [{ id: node.id, address: node.address, role, name: node.name, member: id }];
      const last = this.local.raftNodes().find((one) => one.member === id);
      return last === undefined ? [] : [{ ...last, role }];
    });
    // A different member may have its address by now.
    const unique = rows.filter(
      (row, at) => !rows.some((other, index) => index < at && (other.address === row.address || other.id === row.id)),
    );
    return unique.toSorted((a, b) => a.id - b.id || RAFT_ROLES.indexOf(a.role) - RAFT_ROLES.indexOf(b.role));
  }
}
