import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listFormerNodes, rememberFormerNode } from '@incus/db/repositories/former-nodes.repository.js';
import { findNodeById, listNodes, type NodeIdentity, type NodeRecord, renewLogMember } from '@incus/db/repositories/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { Log } from '../../log.js';
import { StoreOf } from '../../store.port.js';
import { peersOf } from '../log/address-book.js';
import { farewellTo } from '../log/farewell.js';
import { changeLog } from '../log/log-changes.js';
import { MemberRemoval } from '../members/member-removal.service.js';
import type { RenewedPlace } from '../../member/joining-messages.js';
import { type Peers, PeersOf } from '../../member/peers.js';

const MEMBERSHIP_MS = 30_000;

/**
 * Gives a member another place in the log, from the side of the others: it lost what it had acknowledged there, its votes perhaps
 * included, so it may not count as who it was.
 */
@Injectable()
export class LogRenewal {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(MemberRemoval) private readonly removal: MemberRemoval,
    @Log private readonly log: Log,
  ) {}

  /**
   * Its former self leaves the log first: a majority of the others has to have everything for that. Then its row, with all that
   * is its own, goes over to the new one. Whatever interrupts this, it is finished by asking again, with another id.
   * @param member Its new id in the log, which nobody ever had.
   * @param fingerprint Of the certificate that the member shows.
   * @throws Fault `precondition`: it is no member any more; `unavailable`: there is no majority, or it runs already
   */
  async run(member: string, fingerprint: string): Promise<RenewedPlace> {
    const node = await this.store.read((view) => memberWith(view, fingerprint));
    const { id, name, identity } = node;
    // Two machines may have one certificate: the one that works is not given up for the other.
    if (this.peers.isReachable(node)) throw new Fault('unavailable', `Cluster member ${quote(name)} is still connected to the cluster log`);
    await this.removal.takeOutOfLog(identity.member);
    await this.store.transaction(async (tx) => {
      if (findNodeById(tx, id)?.identity?.member !== identity.member)
        throw conflict(`Cluster member ${quote(name)} has sent this request twice`);
      rememberFormerNode(tx, { ...identity, name, reason: 'removed', leftAt: new Date().toISOString() });
      renewLogMember(tx, id, member);
    });
    const peers = this.store.readNow(peersOf);
    await this.store.log.setPeers(peers, this.store.readNow(listFormerNodes).map(farewellTo));
    await changeLog(this.store.log, { kind: 'add-learner', member }, AbortSignal.timeout(MEMBERSHIP_MS));
    this.log.warn({ member: name }, 'a member has lost its log: sending it a snapshot');
    return { cluster: this.store.cluster, peers: peers.filter((peer) => peer.id !== member) };
  }
}

function memberWith(view: View, fingerprint: string): NodeRecord & { readonly identity: NodeIdentity } {
  for (const node of listNodes(view)) {
    const { identity, state } = node;
    if (identity?.fingerprint === fingerprint && state !== 'pending') return { ...node, identity };
  }
  const former = listFormerNodes(view).findLast((one) => one.fingerprint === fingerprint);
  throw new Fault('precondition', former === undefined ? 'this server is not a member of the cluster' : farewellTo(former).farewell);
}
