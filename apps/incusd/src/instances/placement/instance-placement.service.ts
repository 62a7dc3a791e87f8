import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notFound } from '@incus/base/fault.js';
import { coded, standardRefusalOf } from '@incus/base/standard-refusal.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { findNode, type NodeRecord, ownerOfInstance } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { withInstanceType } from '../core/instance-types.js';
import { GROUP_KEY } from '../core/placement-facts.js';
import { noMemberFault, PlacementPlanner } from './placement-planner.js';
import { RequestedInstances } from './requested-instances.js';
import { checkTarget } from '../../core/member/member-targets.js';
import { isRoutedHere } from '../../core/member/witness-routing.js';
import { accepted, acceptedElsewhere, type Reply } from '../../core/http/reply.js';
import type { Operation } from '../../core/operations/operation.js';

/** The member for a new instance, and the request to send to it. */
export interface ChosenPlace {
  /** Undefined: this member. */
  readonly node: NodeRecord | undefined;
  readonly post: InstancesPost;
}

/** The timeout for validation on the other member, which does not include an image download. */
const ANSWER_MS = 60_000;
const ATTEMPTS_MAX = 3;

const isEvacuation = (error: unknown): boolean => error instanceof Error && standardRefusalOf(error) === 'member-evacuated';

/** Chooses the cluster member for a new instance, and forwards the request to it. */
@Injectable()
export class InstancePlacement {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(RequestedInstances) private readonly requested: RequestedInstances,
    @Inject(PlacementPlanner) private readonly planner: PlacementPlanner,
    @Log private readonly log: Log,
  ) {}

  /**
   * Chooses a member, and forwards the request unless it is this one. It chooses again if an evacuation has begun there since.
   * @param here Begins the creation on this member. @throws Fault as {@link choose}, or as the member
   */
  async place(caller: Caller, asked: InstancesPost, target: string, here: (post: InstancesPost) => Promise<Operation>): Promise<Reply> {
    const isFree = target === '' || target.startsWith('@');
    for (let attempt = 1; ; attempt++) {
      try {
        const { node, post } = await this.choose(caller, asked, target);
        return node === undefined ? accepted(await here(post)) : acceptedElsewhere(await this.forward(caller, node, post));
      } catch (error) {
        if (!isFree || attempt === ATTEMPTS_MAX || !isEvacuation(error)) throw error;
      }
    }
  }

  /**
   * @param target A member's name, `@GROUP`, or empty.
   * @throws Fault `not-found` for a target that does not exist, `forbidden` for one that the
   * project may not use or that is evacuated, `internal` when no member is suitable
   */
  async choose(caller: Caller, asked: Readonly<InstancesPost>, target: string): Promise<ChosenPlace> {
    const post = await withInstanceType(this.store, caller.project, asked);
    if (!this.thisMember.isClustered) {
      if (target !== '' && target !== 'none') throw invalid('Target only allowed when clustered', coded('target-without-cluster'));
      return { node: undefined, post };
    }
    const isGroup = target.startsWith('@');
    if (isRoutedHere(caller, this.peers)) return { node: this.copiedFrom(caller, post, this.thisMember.name), post };
    this.store.readNow((view) => checkTarget(view, caller, target));
    if (target !== '' && !isGroup) {
      if (this.planner.hasScriptlet) await this.planner.decide(caller, await this.requested.describe(caller, post, target));
      return { node: this.copiedFrom(caller, post, target), post };
    }
    if (post.source.type === 'copy' && !isGroup && !this.requested.mustLeaveSource(caller, post))
      return { node: this.copiedFrom(caller, post, undefined), post };
    const placement = await this.planner.decide(caller, await this.requested.describe(caller, post, target));
    const node = placement.chosen === undefined ? undefined : this.store.readNow((view) => findNode(view, placement.chosen ?? ''));
    this.log.debug({ chosen: placement.chosen, refused: Object.fromEntries(placement.refused) }, 'placed an instance');
    if (node === undefined) throw noMemberFault(placement);
    if (placement.compromise !== undefined) caller.warn?.(`Member ${node.name} was chosen although it ${placement.compromise}`);
    const grouped = isGroup ? { ...post, config: { ...post.config, [GROUP_KEY]: target.slice(1) } } : post;
    // The client expects a copy on one member, which never takes the memory of a running instance.
    const placed = post.source.type === 'copy' && !isGroup ? { ...post, source: { ...post.source, live: false } } : grouped;
    return { node: this.copiedFrom(caller, post, node.name), post: placed };
  }

  /** Forwards a request. @returns The operation that the other member began. */
  private async forward(caller: Caller, node: NodeRecord, post: InstancesPost): Promise<OperationRecord> {
    const path = `/1.0/instances?project=${encodeURIComponent(caller.project)}&target=${encodeURIComponent(node.name)}`;
    return this.peers.ask<OperationRecord>(node, { method: 'POST', path, body: post, timeoutMs: ANSWER_MS }, caller);
  }

  /** Without a target, a copy is made on the member that has its source. */
  private copiedFrom(caller: Caller, post: InstancesPost, target: string | undefined): NodeRecord | undefined {
    const node = this.store.readNow((view) => {
      const wanted = target === undefined ? undefined : findNode(view, target);
      if (target !== undefined && wanted === undefined) throw notFound('Cluster member not found', coded('missing cluster member'));
      // A refresh runs on the member that has the existing instance.
      const refreshed = post.source.refresh === true ? ownerOfInstance(view, caller.project, post.name) : undefined;
      if (refreshed !== undefined) return refreshed;
      if (post.source.type !== 'copy') return wanted;
      const project = (post.source.project ?? '') === '' ? caller.project : (post.source.project ?? '');
      const owner = ownerOfInstance(view, project, splitSnapshotName(post.source.source ?? '').parent);
      // A copy from another member is a migration.
      return wanted ?? owner;
    });
    if (node?.state === 'evacuated' || node?.state === 'evacuating')
      throw new Fault('forbidden', 'Cluster member is evacuated', coded('member-evacuated'));
    return node?.id === this.thisMember.id ? undefined : node;
  }
}
