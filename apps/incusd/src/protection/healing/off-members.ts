import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { declareOff, isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import { finalizeFence, findFence, putFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { MembersService } from '../../cluster/members/members.service.js';
import { patiently } from '../../cluster/evacuation/patience.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { OwnLease } from './own-lease.js';

const ANSWER_MS = 5_000;

/** `incus cluster mark-off`. The mark comes and goes with a fence, so the member returns as after any fencing, also without a lease. */
@Injectable()
export class OffMembers {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(OwnLease) private readonly lease: OwnLease,
    @Log private readonly log: Log,
  ) {}

  /** Call before any instance is started: others may take them for as long as this member is marked. */
  async start(): Promise<void> {
    const { id } = this.thisMember;
    const fence = this.store.readNow((view) => (isDeclaredOff(view, id) ? findFence(view, id) : undefined));
    if (fence !== undefined) await patiently(() => this.lease.lift(fence));
  }

  /** Safe to repeat. @throws Fault `conflict` while any member hears its daemon or its host */
  async mark(caller: Caller, name: string): Promise<void> {
    this.members.requireClustered();
    const node = await this.store.read((view) => getNode(view, name));
    if (node.state === 'pending') throw invalid(`Member ${quote(name)} has not finished joining`);
    await this.requireSilent(node);
    const fence = { nodeId: node.id, token: randomUUID(), fencedAt: clock.timestamp() };
    await this.store.transaction(async (tx) => {
      if (getNode(tx, name).id !== node.id) throw conflict(`Member ${quote(name)} was renamed during the request`);
      if (isDeclaredOff(tx, node.id)) return;
      declareOff(tx, node.id);
      if (findFence(tx, node.id) === undefined) putFence(tx, fence);
      finalizeFence(tx, node.id);
      tx.emit(lifecycleEvent(caller, { action: 'cluster-member-marked-off', path: ['cluster', 'members', name], name }));
    });
    this.log.warn({ member: name }, 'a member was marked as off: others may take its instances and addresses');
  }

  hears(nodeId: number): boolean {
    const node = this.peers.find(nodeId);
    if (node === undefined) return false;
    // A member that has said goodbye may still be stopping its guests.
    return node.id === this.thisMember.id || this.peers.sinceHeartbeatMs(node.identity?.member ?? '') === 0 || this.peers.isHostUp(node);
  }

  /** All members are asked, because the link to this one may be all that has failed. */
  private async requireSilent({ id, name }: NodeRecord): Promise<void> {
    const refusal = (listener: string): Error =>
      conflict(`Member ${quote(name)} is not off: ${quote(listener)} still hears its daemon or its host. Turn it off, and try again`);
    if (this.hears(id)) throw refusal(this.thisMember.name);
    for (const answer of await this.peers.callAll('hearsMember', { node: id }, { timeoutMs: ANSWER_MS })) {
      if ('error' in answer) throw faultFrom(`Could not ask ${quote(answer.node.name)} whether it hears ${quote(name)}`, answer.error);
      if (answer.value) throw refusal(answer.node.name);
    }
  }
}
