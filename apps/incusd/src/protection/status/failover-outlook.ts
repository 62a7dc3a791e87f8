import { Inject, Injectable } from '@nestjs/common';
import type { FailoverProtection } from '@incus/api/cluster/protection.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { FailoverPlans, type PlannedFailover } from '../healing/failover-plans.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { needsHostPaths } from '../healing/start-obstacles.js';
import { groupOf } from '../../projects/sets/workload-groups.js';
import { leftBehind } from '../healing/failover-groups.js';
import { SharedRun } from '../../core/shared-run.js';
import { SlicedRead } from '../../core/sliced-read.js';

const NOT_ASKED = 'Only administrators see whether the target has the host paths and devices that it needs';

const goesWith = (plan: FailoverProtection, other: FailoverProtection | undefined): boolean =>
  plan.status === 'automatic' ? other?.status === 'automatic' : Boolean(other?.member);

/** By ID, for the instances that are replicated or on a shared pool. */
export type Outlooks = ReadonlyMap<number, Omit<PlannedFailover, 'instance'>>;

/** Plans the loss of each member, and names what each failover would leave behind. */
@Injectable()
export class FailoverOutlook {
  private readonly withHosts = new SharedRun(() => this.plan(true));
  private readonly withoutHosts = new SharedRun(() => this.plan(false));

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(FailoverPlans) private readonly plans: FailoverPlans,
  ) {}

  /** @param seesHosts False: no target is asked about an instance that needs paths of the host. Even its status would tell whether they exist. */
  all(seesHosts = true): Promise<Outlooks> {
    return (seesHosts ? this.withHosts : this.withoutHosts).next();
  }

  private async plan(seesHosts: boolean): Promise<Outlooks> {
    const read = new SlicedRead(this.store);
    const servers = this.thisMember.isClustered ? read.now(listServers) : [];
    const planned = (await Promise.all(servers.map((node) => this.plans.of(node, seesHosts ? 'status' : 'tenant', read)))).flat();
    const plain = new Map(planned.map(({ instance, outlook }) => [instance.id, outlook]));
    const withNotes = (view: View, { instance, outlook }: PlannedFailover): FailoverProtection => {
      if (!outlook.member) return outlook;
      const isUnasked = !seesHosts && groupOf(view, instance).some(needsHostPaths);
      const goes = (other: number): boolean => goesWith(outlook, plain.get(other));
      const notes = [outlook.reason, isUnasked && NOT_ASKED, ...leftBehind(view, instance, goes)];
      return { ...outlook, reason: notes.filter(Boolean).join('. ') };
    };
    return new Map(
      await read.map(planned, (view, one) => [one.instance.id, { volumeIds: one.volumeIds, outlook: withNotes(view, one) }] as const),
    );
  }
}
