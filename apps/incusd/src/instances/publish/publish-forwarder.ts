import { Injectable } from '@nestjs/common';
import type { ImagesPost } from '@incus/api/images/image.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { ownerOfInstance } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { isRoutedHere } from '../../core/member/witness-routing.js';

const OF_INSTANCES: readonly string[] = ['container', 'instance', 'virtual-machine', 'snapshot'];

/** Sends a request to publish an instance to the member that has the instance. */
@Injectable()
export class PublishForwarder {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @returns That member's operation; undefined if this member handles the request. */
  async forward(caller: Caller, post: ImagesPost): Promise<OperationRecord | undefined> {
    const { type = '', name = '', mode = '' } = post.source ?? {};
    if (!OF_INSTANCES.includes(type) || name === '' || mode === 'push' || isRoutedHere(caller, this.peers)) return undefined;
    const owner = await this.store.read((view) => ownerOfInstance(view, caller.project, splitSnapshotName(name).parent));
    if (owner === undefined || owner.id === this.thisMember.id) return undefined;
    const path = `/1.0/images?project=${encodeURIComponent(caller.project)}`;
    return this.peers.ask<OperationRecord>(owner, { method: 'POST', path, body: post }, caller);
  }
}
