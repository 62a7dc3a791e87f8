import { Controller } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { findNodeOfMember } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type AnswerTo, Serves } from '../core/http/internal-route.js';
import { sync } from '../core/http/reply.js';
import type { RequestOf } from '../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { LocalStoreOf, StoreOf } from '../core/store.port.js';
import { changeLog } from './log/log-changes.js';

const MEMBERSHIP_MS = 10_000;

/** Internal requests about the members of the log: departures, its position, and removals. */
@Controller()
export class MembershipController {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @PeersOf private readonly peers: Peers,
  ) {}

  @Serves('departed')
  async departed({ member, restart }: RequestOf<'departed'>): Promise<AnswerTo<'departed'>> {
    await this.peers.noteDeparture(member, restart);
    return sync();
  }

  /** `incusd cluster` reads it before it makes a member continue alone. */
  @Serves('position')
  position(): AnswerTo<'position'> {
    const { term, last, leader } = this.store.log.status();
    return sync({ term, last, hasLeader: leader !== undefined });
  }

  /** Removes a member that only the log still lists, after an interrupted removal. */
  @Serves('removeRaftNode')
  async removeRaftNode({ address }: RequestOf<'removeRaftNode'>): Promise<AnswerTo<'removeRaftNode'>> {
    const found = this.local.raftNodes().find((node) => node.address === address);
    if (found === undefined) throw invalid(`No raft node with address "${address}"`);
    const listed = this.store.readNow((view) => findNodeOfMember(view, found.member));
    if (listed !== undefined)
      throw invalid(`"${listed.name}" is still a cluster member. Remove it with "incus cluster remove ${listed.name}"`);
    await changeLog(this.store.log, { kind: 'remove', member: found.member }, AbortSignal.timeout(MEMBERSHIP_MS));
    return sync();
  }
}
