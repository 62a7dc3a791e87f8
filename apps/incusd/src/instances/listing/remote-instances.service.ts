import { Injectable } from '@nestjs/common';
import { StatusCode, STATUS_NAMES } from '@incus/api/values/envelope.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { RemoteInstance, RequestOf } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';

/** How long a list waits for a hung member. */
const BUDGET_MS = 4_000;

/** The state shown for an instance whose member does not answer. */
export const UNANSWERED: RemoteInstance = { status: STATUS_NAMES[StatusCode.Error], code: StatusCode.Error, state: null };

/** Gets the state of other members' instances. All members are queried in parallel, with a timeout. */
@Injectable()
export class RemoteInstances {
  constructor(
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** @returns The states by instance key, without the instances of this member. */
  async ask(
    instances: readonly { readonly id: number; readonly nodeId: number }[],
    withState: boolean,
    timeoutMs = BUDGET_MS,
  ): Promise<ReadonlyMap<number, RemoteInstance>> {
    const found = new Map<number, RemoteInstance>();
    const foreign = instances.filter((instance) => instance.nodeId !== this.thisMember.id);
    if (foreign.length === 0) return found;
    for (const { id } of foreign) found.set(id, UNANSWERED);
    const byNode = new Map<number, number[]>();
    for (const { id, nodeId } of foreign) {
      const ids = byNode.get(nodeId) ?? [];
      ids.push(id);
      byNode.set(nodeId, ids);
    }
    const asked = this.peers.reachable().flatMap((node) => {
      const ids = byNode.get(node.id);
      return ids === undefined ? [] : [this.askOne(node, { ids, with_state: withState }, timeoutMs, found)];
    });
    await Promise.all(asked);
    return found;
  }

  private async askOne(
    node: NodeRecord,
    request: RequestOf<'instances'>,
    timeoutMs: number,
    found: Map<number, RemoteInstance>,
  ): Promise<void> {
    try {
      const told = await this.peers.call(node, 'instances', request, { timeoutMs });
      for (const [id, instance] of Object.entries(told)) found.set(Number(id), instance);
    } catch (error) {
      this.log.warn({ err: error, member: node.name }, 'could not get instance states from a member');
    }
  }
}
