import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import type { FailoverProtection } from '@incus/api/cluster/protection.js';
import { quote } from '@incus/api/values/go-text.js';
import { listServers, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { FailoverPlans, noFailover } from '../healing/failover-plans.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { needsHostPaths, StartObstacles } from './start-obstacles.js';

const ANSWER_MS = 5_000;
const NOT_ASKED = 'Only administrators see whether the target has the host paths and devices that it needs';

/** Plans the loss of each member, and asks the targets whether they could start what they would get. */
@Injectable()
export class FailoverOutlook {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(FailoverPlans) private readonly plans: FailoverPlans,
    @Inject(StartObstacles) private readonly obstacles: StartObstacles,
  ) {}

  /**
   * @param seesHosts False: no target is asked about an instance that needs paths of the host. Even its status would tell whether they exist.
   * @returns By ID, for the instances that are replicated or on a shared pool.
   */
  async all(seesHosts = true): Promise<ReadonlyMap<number, FailoverProtection>> {
    const servers = this.thisMember.isClustered ? this.store.readNow(listServers) : [];
    const found = new Map((await Promise.all(servers.map((node) => this.plans.of(node)))).flatMap((plans) => [...plans]));
    const unasked = new Set(
      seesHosts ? [] : [...found].flatMap(([id, { member }]) => (member !== '' && this.needsHostPaths(id) ? id : [])),
    );
    for (const [id, plan] of found)
      if (unasked.has(id)) found.set(id, { ...plan, reason: [plan.reason, NOT_ASKED].filter(Boolean).join('. ') });
    const confirm = async (target: NodeRecord): Promise<void> => {
      const arriving = [...found].filter(([id, { member }]) => member === target.name && !unasked.has(id));
      const obstacles =
        arriving.length === 0
          ? {}
          : await this.obstaclesOn(
              target,
              arriving.map(([id]) => id),
            );
      for (const [id, { proven_at }] of arriving)
        if (id in obstacles) found.set(id, { ...noFailover('blocked', `Member ${quote(target.name)}: ${obstacles[id]}`), proven_at });
    };
    await Promise.all(servers.map(confirm));
    return found;
  }

  private needsHostPaths(id: number): boolean {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    return instance !== undefined && needsHostPaths(instance);
  }

  /** @returns By ID, why the target could not start an instance. */
  async obstaclesOn(target: NodeRecord, ids: number[]): Promise<Readonly<Record<string, string>>> {
    if (target.id === this.thisMember.id) return this.obstacles.of(ids);
    if (!this.peers.gate.answers(target, 'startObstacles')) return {};
    return this.peers
      .call(target, 'startObstacles', { ids }, { timeoutMs: ANSWER_MS })
      .catch((error: unknown) => Object.fromEntries(ids.map((id) => [id, publicMessageOf(error)])));
  }
}
