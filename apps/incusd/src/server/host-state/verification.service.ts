import { Inject, Injectable } from '@nestjs/common';
import type { Verification, VerificationPost } from '@incus/api/server/verification.js';
import { quote } from '@incus/api/values/go-text.js';
import { type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { type Difference, uncompared } from './difference.js';
import { MemberVerification } from './member-verification.js';

/** A member reads all of its images. */
const MEMBER_MS = 3_600_000;

/** `POST /1.0/x-verify`: lets all members compare themselves with the database, at the same time. */
@Injectable()
export class VerificationService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MemberVerification) private readonly own: MemberVerification,
  ) {}

  async verify(caller: Caller, { repair }: VerificationPost): Promise<Verification> {
    // A replica that lags would report the latest changes as differences.
    await this.store.read(() => undefined);
    const nodes = nodesNow(this.store).filter(({ state }) => state !== 'pending');
    const ofShared = nodes.find((node) => !isWitness(node) && this.peers.isReachable(node));
    const answers = await Promise.all(
      nodes.map(async (node) => {
        const member = this.thisMember.isClustered ? node.name : '';
        try {
          return { member, isCompared: true, differences: await this.ask(caller, node, { repair, withShared: node === ofShared }) };
        } catch (error) {
          return { member, isCompared: false, differences: [uncompared({ area: 'member', object: `member ${quote(node.name)}` }, error)] };
        }
      }),
    );
    return {
      members: answers.filter(({ isCompared }) => isCompared).map(({ member }) => member),
      discrepancies: answers.flatMap(({ member, differences }) => differences.map((difference) => ({ ...difference, member }))),
    };
  }

  async verifyHere(order: Parameters<MemberVerification['run']>[0], signal: AbortSignal): Promise<Difference[]> {
    await this.store.read(() => undefined);
    return this.own.run(order, signal);
  }

  private async ask(caller: Caller, node: NodeRecord, order: Parameters<MemberVerification['run']>[0]): Promise<readonly Difference[]> {
    if (node.id === this.thisMember.id) return this.own.run(order, caller.signal);
    if (!this.peers.isReachable(node)) throw new Error('The member is offline');
    return this.peers.call(node, 'verify', order, { timeoutMs: MEMBER_MS });
  }
}
