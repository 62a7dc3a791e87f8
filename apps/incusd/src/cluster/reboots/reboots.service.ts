import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { MemberReboot } from '@incus/api/cluster/reboot.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  cancelPendingReboots,
  listReboots,
  type RebootRecord,
  replaceReboots,
} from '@incus/db/repositories/cluster/nodes-reboots.repository.js';
import { findNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MembersService } from '../members/members.service.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';

const isUnderway = (rows: readonly RebootRecord[]): boolean => rows.some(({ status }) => !['done', 'failed', 'cancelled'].includes(status));

function unknownMember(name: string): never {
  throw notFound(`Cluster member ${quote(name)} not found`, coded('missing cluster member'));
}

/** `/1.0/x-reboot`. It only writes the list: `OwnReboot` of each member does the work. */
@Injectable()
export class RebootsService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(MembersService) private readonly members: MembersService,
  ) {}

  async list(): Promise<MemberReboot[]> {
    const rows = await this.store.read(listReboots);
    return rows.map(({ member, status, message }) => ({ member, status, message }));
  }

  /** @param names Empty: all members. */
  async begin(names: readonly string[]): Promise<void> {
    this.members.requireClustered();
    const twice = names.find((name, at) => names.indexOf(name) !== at);
    if (twice !== undefined) throw invalid(`Member ${quote(twice)} is named twice`);
    const order = names.length > 0 ? names : [...this.peers.others().map(({ name }) => name), this.thisMember.name];
    await this.store.transaction(async (tx) => {
      if (isUnderway(listReboots(tx))) throw conflict('A rolling reboot is running. Wait for it, or run "incus cluster reboot --cancel"');
      const nodes = order.map((name) => findNode(tx, name) ?? unknownMember(name));
      for (const node of nodes) this.requireInService(node);
      replaceReboots(
        tx,
        nodes.map(({ id }) => id),
      );
    });
  }

  /** A member that has begun finishes its own reboot. */
  async cancel(): Promise<void> {
    this.members.requireClustered();
    await this.store.transaction(async (tx) => {
      if (!isUnderway(listReboots(tx))) throw invalid('No rolling reboot is running');
      cancelPendingReboots(tx);
    });
  }

  /** The restore after the reboot would end somebody else's maintenance. */
  private requireInService(node: NodeRecord): void {
    if (node.state !== 'created') throw invalid(`Member ${quote(node.name)} is ${node.state}. Restore it first, or leave it out`);
    if (!this.peers.isReachable(node)) throw invalid(`Member ${quote(node.name)} does not answer`);
  }
}
