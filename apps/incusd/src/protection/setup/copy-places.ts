import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationEntries } from '@incus/api/instances/replication-config.js';
import { allowedGroups, blocks, replicationRefusal } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireReplicationAllowed, requireReplicationKnown } from '@incus/db/repositories/admission/replication-rules.js';
import { listServers, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { failoverObstacle, planReplication, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { labelledOf } from '@incus/scheduler/layout.js';
import { explain, place, suitable } from '@incus/scheduler/placement.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasLocalRoot } from '@incus/db/repositories/replication/shared-volumes.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { SERVER } from '../../core/access/entitlements.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { layoutFor } from '../../instances/core/placement-rules.js';
import { StoreOf } from '../../core/store.port.js';
import { TargetObstacles } from '../healing/target-obstacles.js';
import { idsOf, volumeGroupOf } from '../../projects/stacks/workload-groups.js';
import { staysWithMember } from '../../instances/core/stays-with-member.js';

export interface Places {
  /** The value of `replication.members`. */
  readonly members: string;
  /** The servers that get a copy by it. */
  readonly targets: readonly NodeRecord[];
  /** One of them that could start the instance now. */
  readonly best: NodeRecord;
}

/** Instances that share a local volume fail over only together, so they are protected together. */
export const protectedWith = (view: View, instance: InstanceRecord): InstanceRecord[] =>
  volumeGroupOf(view, instance).filter(
    (one) =>
      hasLocalRoot(view, one) && (one.expandedConfig[REPLICATION_MEMBERS] || (one.project === instance.project && !staysWithMember(one))),
  );

/** Chooses or checks the servers that keep the copies of an instance. */
@Injectable()
export class CopyPlaces {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @Inject(TargetObstacles) private readonly obstacles: TargetObstacles,
  ) {}

  /** @param given Empty: the instance's present value, or else one other server. @throws Fault */
  async of(caller: Caller, plan: ReplicationPlan, given: string): Promise<Places> {
    const { project, expandedConfig, nodeId } = plan.instance;
    const restrictions = this.store.readNow((view) => getProject(view, project)).config;
    const named = given || expandedConfig[REPLICATION_MEMBERS];
    if (named) {
      const targets = this.store.readNow((view) => targetsBy(view, plan, restrictions, named));
      return { members: named, targets, best: await this.bestOf(caller, plan, targets, true) };
    }
    const servers = this.store.readNow(listServers);
    const others = servers.filter(({ id }) => id !== nodeId);
    const best = await this.bestOf(caller, plan, others, false);
    const members = entriesFor(
      restrictions,
      best,
      servers.filter(({ id }) => id === nodeId || id === best.id),
    );
    return { members, best, targets: this.store.readNow((view) => targetsBy(view, plan, restrictions, members)) };
  }

  private async bestOf(caller: Caller, plan: ReplicationPlan, servers: readonly NodeRecord[], isByHand: boolean): Promise<NodeRecord> {
    if (servers.length === 0) throw invalid('No other server would keep a replica');
    const { id } = plan.instance;
    const reasons: string[] = [];
    for (const node of this.store.readNow((view) => this.ranked(view, plan, servers, isByHand))) {
      // Only administrators may learn what a host has. A server with an unfinished copy would report that.
      const isAsked = may(caller, 'can_edit', SERVER) && !plan.replicas.some(({ nodeId }) => nodeId === node.id);
      const obstacle =
        this.store.readNow((view) => failoverObstacle(view, plan, node.id, idsOf(protectedWith(view, plan.instance)))) ??
        (isAsked ? (await this.obstacles.on(node, [plan.instance], 'status'))[id] : undefined);
      if (obstacle === undefined) return node;
      reasons.push(`${node.name}: ${obstacle}`);
    }
    throw conflict(`No other server could start it. ${reasons.join('; ')}`);
  }

  /** As the scheduler would place the instance after the loss of its member. @throws Fault `conflict` if no server will do */
  private ranked(view: View, { instance }: ReplicationPlan, servers: readonly NodeRecord[], isByHand: boolean): NodeRecord[] {
    const { project, name, expandedConfig, expandedDevices: devices, architecture, location } = instance;
    const labelled = labelledOf(project, name, expandedConfig);
    const wish = { ...this.facts.wish(view, project, { devices, architectures: [architecture], group: '', labelled }), isByHand };
    const layout = layoutFor(view, labelled);
    layout.markLeaving(location);
    const candidates = this.facts.candidates(view).filter((one) => servers.some((node) => node.name === one.name));
    const names = suitable(candidates, wish, layout);
    if (names.length === 0) throw conflict(`No other server could start it: ${explain(place(candidates, wish, layout))}`);
    return names.flatMap((one) => servers.filter((node) => node.name === one));
  }
}

/** Names the pair of servers, or a group of the target where the project may not name members. */
function entriesFor(restrictions: ConfigMap, target: NodeRecord, pair: readonly NodeRecord[]): string {
  if (!blocks(restrictions, 'restricted.cluster.target')) return pair.map(({ name }) => name).join(',');
  const group = allowedGroups(restrictions)?.find((name) => target.groups.includes(name));
  if (group !== undefined) return `@${group}`;
  throw new Fault(
    'forbidden',
    'The project may not keep replicas on any server. Ask an administrator to set its restricted.cluster.groups',
  );
}

/** @throws Fault for a value that the instance would not accept */
function targetsBy(view: View, { instance }: ReplicationPlan, restrictions: ConfigMap, members: string): readonly NodeRecord[] {
  const expandedConfig = { ...instance.expandedConfig, [REPLICATION_MEMBERS]: members };
  for (const entry of replicationEntries(expandedConfig)) {
    const refusal = replicationRefusal(restrictions, entry);
    if (refusal !== undefined) throw invalid(`Invalid member ${quote(entry)}: ${refusal}`);
  }
  requireReplicationKnown(view, undefined, expandedConfig);
  requireReplicationAllowed(view, instance.project, instance.expandedConfig, expandedConfig);
  return planReplication(view, { ...instance, expandedConfig }, isSharedPool).targets;
}
