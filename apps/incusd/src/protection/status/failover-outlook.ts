import { Inject, Injectable } from '@nestjs/common';
import type { FailoverProtection } from '@incus/api/cluster/protection.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { FailoverPlans } from '../healing/failover-plans.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { needsHostPaths } from '../healing/start-obstacles.js';
import { groupOf } from '../../projects/sets/workload-groups.js';
import { leftBehind } from '../healing/failover-groups.js';

const NOT_ASKED = 'Only administrators see whether the target has the host paths and devices that it needs';

const goesWith = (plan: FailoverProtection, other: FailoverProtection | undefined): boolean =>
  plan.status === 'automatic' ? other?.status === 'automatic' : Boolean(other?.member);

/** Plans the loss of each member, and names what each failover would leave behind. */
@Injectable()
export class FailoverOutlook {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(FailoverPlans) private readonly plans: FailoverPlans,
  ) {}

  /**
   * @param seesHosts False: no target is asked about an instance that needs paths of the host. Even its status would tell whether they exist.
   * @returns By ID, for the instances that are replicated or on a shared pool.
   */
  async all(seesHosts = true): Promise<ReadonlyMap<number, FailoverProtection>> {
    const servers = this.thisMember.isClustered ? this.store.readNow(listServers) : [];
    const plans = await Promise.all(servers.map((node) => this.plans.of(node, seesHosts ? 'status' : 'tenant')));
    const found = new Map(plans.flatMap((ofMember) => [...ofMember]));
    this.store.readNow((view) => {
      for (const [id, plan] of found) {
        const instance = plan.member ? findInstanceById(view, id) : undefined;
        if (instance === undefined) continue;
        const isUnasked = !seesHosts && groupOf(view, instance).some(needsHostPaths);
        const goes = (other: number): boolean => goesWith(plan, found.get(other));
        const notes = [plan.reason, isUnasked && NOT_ASKED, ...leftBehind(view, instance, goes)];
        found.set(id, { ...plan, reason: notes.filter(Boolean).join('. ') });
      }
    });
    return found;
  }
}
