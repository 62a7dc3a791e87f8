import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { recordOrigin } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { failOver, type FailoverRecord } from '@incus/db/repositories/replication/failovers.repository.js';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { EXEMPT, type FenceRecord } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  failoverObstacle,
  planReplication,
  replicatedInstances,
  type ReplicationPlan,
  volumeObstacle,
} from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { labelledOf } from '@incus/scheduler/layout.js';
import { isDegraded, place } from '@incus/scheduler/placement.js';
import { clock } from '../../core/clock.js';
import { eventOf } from '../../instances/core/instance-events.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { layoutFor } from '../../instances/core/placement-rules.js';
import type { Caller } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { failoverMessage, lostSeconds } from '../replication/core/failover-message.js';
import { planOn } from '../replication/core/own-plan.js';
import { staysWithMember } from '../replication/core/replication-status.js';
import { StoreOf } from '../../core/store.port.js';
import { holdersOf, needsConsent, rankedHolders } from './copy-holders.js';
import { isUnanswered } from '../../core/member/unanswered.js';
import { portObstacles } from '../../instances/placement/taken-ports.js';

const ran = ({ instance }: ReplicationPlan): boolean => instance.config['volatile.last_state.power'] === 'RUNNING';

/** The instances of a member that healing starts from a copy. */
export const healable = (view: View, node: NodeRecord): ReplicationPlan[] =>
  replicatedInstances(view, node.id)
    .filter((instance) => !staysWithMember(instance))
    .map((instance) => planReplication(view, instance, isSharedPool))
    .filter((plan) => holdersOf(plan).length > 0)
    // A volume of two instances goes with the one that ran.
    .sort((a, b) => Number(ran(b)) - Number(ran(a)));

interface Choice {
  /** Undefined: any that has a copy. */
  readonly member: string | undefined;
  /** The instance's member does not answer: what stays on it keeps no other instance there. */
  readonly isLost: boolean;
  /** Set for healing, which starts only copies that are recent enough at this time. */
  readonly unaskedAtMs?: number | undefined;
}

interface Taking {
  readonly caller?: Caller;
  /** Undefined: the one with the newest copy. */
  readonly member?: string | undefined;
  /** Nobody has asked for it. The instance returns when its member is restored. */
  readonly isHealing: boolean;
}

/** Gives the instances of a fenced member to the members that have their copies. It starts nothing. */
@Injectable()
export class Failovers {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @Log private readonly log: Log,
  ) {}

  /**
   * The first of `rankedHolders` that can run the instance. A member that the user has named for it need not be open to the scheduler.
   * @throws Fault `conflict` with the reason for each member
   */
  choose(view: View, plan: ReplicationPlan, { member, isLost, unaskedAtMs }: Choice, candidates = this.facts.candidates(view)): NodeRecord {
    const { project, name, expandedConfig, expandedDevices: devices, architecture, location } = plan.instance;
    const labelled = labelledOf(project, name, expandedConfig);
    const wish = this.facts.wish(view, project, { devices, architectures: [architecture], group: '', labelled });
    const layout = layoutFor(view, labelled);
    if (isLost) layout.markLeaving(location);
    const degraded = candidates.filter(isDegraded).map((one) => one.name);
    // A user may rescue the instance of a lost member, and change its port afterwards.
    const takenPorts = isLost && unaskedAtMs === undefined ? undefined : portObstacles(view, plan.instance);
    const reasons: string[] = [];
    for (const node of rankedHolders(view, plan, labelled, layout, degraded).filter((one) => member === undefined || one.name === member)) {
      const own = candidates.filter((one) => one.name === node.name);
      const reason =
        place(own, { ...wish, takenPorts, isByHand: true }, layout).refused.get(node.name) ??
        (isLost ? failoverObstacle : volumeObstacle)(view, plan, node.id) ??
        (isLost && isExempt(view, plan.instance.id, plan.instance.nodeId) ? EXEMPT : undefined) ??
        (unaskedAtMs === undefined ? undefined : needsConsent(view, plan, node.id, unaskedAtMs));
      if (reason === undefined) return node;
      reasons.push(`${node.name}: ${reason}`);
    }
    if (reasons.length > 0) throw conflict(`No copy of instance ${quote(name)} can be started. ${reasons.join('; ')}`);
    const mayFallBack = isLost && plan.replicas.some(({ state }) => state === 'diverged');
    const advice = `. Wait for ${quote(location)}. If it is gone for good, "incus cluster remove --force ${location}" goes back to the data from before the last failover`;
    throw conflict(
      `Instance ${quote(name)} has no complete copy${member === undefined ? '' : ` on ${quote(member)}`}${mayFallBack ? advice : ''}`,
    );
  }

  /** The caller has waited until the member's lease is over. @throws Fault `conflict` when the member is back */
  async take(fence: FenceRecord, id: number, { caller, member, isHealing }: Taking): Promise<FailoverRecord> {
    const change = { at: clock.timestamp(), key: randomBytes(8).toString('hex') };
    const candidates = this.store.readNow((view) => this.facts.candidates(view));
    const unaskedAtMs = isHealing ? Date.parse(fence.fencedAt) : undefined;
    const { instance, failover } = await this.store.transaction(async (tx) => {
      const plan = planOn(tx, id, fence.nodeId);
      const record = await failOver(tx, fence, {
        ...change,
        plan,
        toNodeId: this.choose(tx, plan, { member, isLost: true, unaskedAtMs }, candidates).id,
      });
      if (isHealing) recordOrigin(tx, id, fence.nodeId);
      const context = { from: record.from, to: record.to, copy_taken_at: record.takenAt, lost_seconds: lostSeconds(record) };
      tx.emit(eventOf(caller, 'instance-failed-over', plan.instance, context));
      return { instance: plan.instance, failover: record };
    });
    this.log.warn({ instance: instance.name, project: instance.project, lostSeconds: lostSeconds(failover) }, failoverMessage(failover));
    return failover;
  }

  /** @returns The IDs of the instances that were taken, and whether these are all. */
  async takeAll(node: NodeRecord, fence: FenceRecord): Promise<{ readonly taken: ReadonlySet<number>; readonly isComplete: boolean }> {
    const [plans, taken] = [this.store.readNow((view) => healable(view, node)), new Set<number>()];
    for (const { instance } of plans) {
      try {
        await this.take(fence, instance.id, { isHealing: true });
        taken.add(instance.id);
      } catch (error) {
        if (isUnanswered(error)) throw error;
        this.log.warn({ instance: instance.name, reason: messageOf(error) }, 'instance of a lost member not restarted elsewhere');
      }
    }
    return { taken, isComplete: taken.size === plans.length };
  }
}
