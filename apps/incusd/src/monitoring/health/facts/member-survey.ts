import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { countStarted } from '@incus/db/repositories/instances/instance-ids.js';
import { listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { findFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { instancesAwayFrom } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { clock } from '../../../core/clock.js';
import { MembersService } from '../../../cluster/members/members.service.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import type { Answer, Member } from './cluster-facts.js';
import { OwnFacts } from './own-facts.js';
import { MEMBER_MS } from './patience.js';
import { hasStalledSystem, isPaused, presenceIn } from '../../../core/member/presence.js';
import { faultTolerance } from '../../../core/member/fault-tolerance.js';
import { acrossCuts } from '../../../core/member/cut-links.js';
import { withProbedCuts } from './probed-links.js';

/** Asks all members for their facts at once. A member that does not answer is a fact too. */
@Injectable()
export class MemberSurvey {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(OwnFacts) private readonly own: OwnFacts,
  ) {}

  async read(): Promise<Member[]> {
    const nodes = nodesNow(this.store).filter((node) => node.state !== 'pending');
    const answered = await Promise.all(nodes.map(async (node) => ({ node, answer: await this.ask(node) })));
    const { members, commit, self } = this.store.log.status();
    const all = answered.map(({ node, answer }): Member => {
      const inLog = members.find(({ id }) => id === (node.identity?.member ?? self));
      return {
        name: this.thisMember.isClustered ? node.name : '',
        version: this.peers.versionOf(node),
        state: node.state,
        isVoter: inLog?.kind === 'voter',
        isFull: inLog?.isFull === true,
        // A new leader starts with 0 for every member.
        unreplicated: inLog?.match ? commit - inLog.match : undefined,
        cutFrom: this.peers.cutFrom(node).map(({ name }) => name),
        answer,
      };
    });
    return withProbedCuts(all);
  }

  /** A cut link lowers it, but the quorum holds as long as one member reaches a majority. */
  faultTolerance(): number {
    const status = this.store.log.status();
    const nodes = nodesNow(this.store);
    const seenHere = faultTolerance(status, nodes);
    return Math.max(Math.min(seenHere, 0), faultTolerance(acrossCuts(status, this.peers.cutLinks()), nodes));
  }

  private async ask(node: NodeRecord): Promise<Answer> {
    const isSelf = node.id === this.thisMember.id;
    if (this.isStalled(node)) return this.stall(node);
    // A call would wait for a member that restarts.
    if (!this.peers.isReachable(node) || (!isSelf && isPaused(this.peers.presenceOf(node)))) return this.silence(node);
    const askedMs = clock.nowMs();
    try {
      const facts = await (isSelf ? this.own.read() : this.peers.call(node, 'health', undefined, { timeoutMs: MEMBER_MS }));
      return { kind: 'facts', facts, askedMs, answeredMs: clock.nowMs() };
    } catch (error) {
      if (this.isStalled(node)) return this.stall(node);
      return this.peers.isReachable(node) ? { kind: 'error', message: messageOf(error) } : this.silence(node);
    }
  }

  private isStalled(node: NodeRecord): boolean {
    const { members, self } = this.store.log.status();
    const inLog = members.find(({ id }) => id === (node.identity?.member ?? self));
    return inLog?.reachable === true && (inLog.isStalled === true || hasStalledSystem(presenceIn(inLog.note)));
  }

  private stall(node: NodeRecord): Answer {
    return { kind: 'stalled', instances: this.store.readNow((view) => listInstancesOfMember(view, node.id)) };
  }

  private silence(node: NodeRecord): Answer {
    const { status, message, silentMs, isDaemonAway = false } = this.members.healthOf(node);
    const instances = node.state === 'evacuated' ? 0 : this.store.readNow((view) => countStarted(view, node.id));
    return {
      kind: 'silent',
      message,
      silentMs,
      isDaemonAway,
      isOffline: status === 'Offline' && !isDaemonAway,
      instances,
      taken: this.store.readNow((view) => findFence(view, node.id) && instancesAwayFrom(view, node.id).length),
    };
  }
}
